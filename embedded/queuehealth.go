package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A queueOutage is a period in which the queue's stream is out of service.
type queueOutage struct {
	since  events.Instant
	isLost bool // only a recovery ends it
}

// checkQueue reports the faults of the queue that no repair on this node reports. It returns the current
// outage, or nil if it finds none.
func (n *Node) checkQueue(ctx context.Context) *queueOutage {
	state := intake.QueueState{IsInService: true}
	if n.ledger.Distrusted() == "" {
		var err error
		if state, err = intake.InspectQueue(ctx, n.js); err != nil {
			return n.queue.outage.Load()
		}
	}
	isLost := state.IsMissing && !state.HasCopy
	n.reportLostQueue(isLost)
	if state.IsInService {
		n.queue.outage.Store(nil)
		return nil
	}
	outage := &queueOutage{since: n.ledger.Instant(), isLost: isLost}
	if before := n.queue.outage.Load(); before != nil {
		outage.since = before.since
	}
	n.queue.outage.Store(outage)
	return outage
}

func (n *Node) reportLostQueue(isLost bool) {
	const check = "queue_missing"
	if !isLost {
		n.monitor.Clear(check)
		return
	}
	commands, first := trust.NewCommands(n.dir), "stop the node"
	var remedy string
	switch backup := n.dir.Config.Backup; {
	case n.connections.Server == nil:
		first, remedy = "stop every node (and start this one first afterwards)", commands.Recover()
	case backup != "":
		remedy = commands.Recover("--export", backup)
	default:
		first, remedy = "run effectd export --out log.jsonl, stop the node", commands.Recover("--export", "log.jsonl")
	}
	n.monitor.Raise(monitor.Problem{Check: check, Remedy: remedy, Message: "the stream " + wire.RequestStream + " is missing, with any requests " +
		"that were queued in it; to recreate it, from the backup if there is one, " + first + " and run " + remedy})
}

// item returns what `ledger.attention` lists in place of the queued requests, which cannot be counted.
func (o *queueOutage) item() wire.AttentionItem {
	state := "has no leader or is being repaired, so any queued requests are held up"
	if o.isLost {
		state = "is missing, with any requests that were queued in it"
	}
	return wire.AttentionItem{Cause: wire.AttentionQueued, Since: o.since, Remedy: "effectd ledger status", Message: "the stream " + wire.RequestStream + " " + state}
}
