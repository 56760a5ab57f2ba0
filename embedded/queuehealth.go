package embedded

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// savedCopyGrace is how long a standby gives the leader to finish a repair of the queue.
const savedCopyGrace = 15 * time.Second

// A queueOutage is a period in which the queue's stream is out of service.
type queueOutage struct {
	since  events.Instant
	isLost bool // only a recovery ends it
}

// checkQueue reports the faults of the queue that no repair on this node reports. It returns the current
// outage, or nil if it finds none.
func (n *Node) checkQueue(ctx context.Context) *queueOutage {
	state := intake.QueueState{IsInService: true}
	// The two streams are created together, so a ledger without denials has never had a queue.
	if n.ledger.Distrusted() == "" && n.queue.HasDenials() {
		var err error
		if state, err = intake.InspectQueue(ctx, n.js); err != nil {
			return n.queue.outage.Load()
		}
	}
	isLost := state.IsMissing && !state.HasCopy
	n.reportLostQueue(isLost)
	n.reportSavedQueue(state.HasCopy && !n.ledger.HasWriter())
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

func (n *Node) reportSavedQueue(isSaved bool) {
	const check = "queue_saved"
	if !isSaved {
		n.monitor.Clear(check)
		return
	}
	n.monitor.Raise(monitor.Problem{Check: check, After: savedCopyGrace, Message: "an unfinished repair of the queue has left the stream " +
		wire.RequestStream + "_SAVED, which may hold undecided requests; do not delete it; if the leader runs a version before 0.6.0, " +
		"stop or upgrade that node, so that a newer one finishes the repair"})
}

// item returns what `ledger.attention` lists in place of the queued requests, which cannot be counted.
func (o *queueOutage) item() wire.AttentionItem {
	state := "has no leader or is being repaired, so any queued requests are held up"
	if o.isLost {
		state = "is missing, with any requests that were queued in it"
	}
	return wire.AttentionItem{Cause: wire.AttentionQueued, Since: o.since, Remedy: "effectd ledger status", Message: "the stream " + wire.RequestStream + " " + state}
}
