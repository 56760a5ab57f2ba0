package embedded

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A queueOutage is a period in which the queue's stream is out of service.
type queueOutage struct {
	since  events.Instant
	isLost bool // only a recovery ends it
	// fault is set if the stream responds, but it or the denial stream is unfit for use.
	fault *queueFault
}

// A queueFault tells why the queue is off, or will be at the node's next start.
type queueFault struct {
	consequence, cause string
	repair             wire.AttentionChoice
}

func (f *queueFault) problem() monitor.Problem {
	p := monitor.Problem{Check: queueOffCheck, Remedy: f.repair.Command, Message: f.consequence + ": " + f.cause + "; " + f.repair.Text}
	if p.Remedy != "" {
		p.Message += " " + p.Remedy
	}
	return p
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
	var fault *queueFault
	if state.IsInService && n.ledger.Distrusted() == "" {
		fault = n.findQueueFault(ctx)
	}
	if fault == nil {
		n.monitor.Clear(queueOffCheck)
	} else {
		n.monitor.Raise(fault.problem())
	}
	if state.IsInService && fault == nil {
		n.queue.outage.Store(nil)
		return nil
	}
	outage := &queueOutage{since: n.ledger.Instant(), isLost: isLost, fault: fault}
	if before := n.queue.outage.Load(); before != nil {
		outage.since = before.since
	}
	n.queue.outage.Store(outage)
	return outage
}

const queueOffCheck = "queue_off"

// findQueueFault returns why the queue is off, or will be at the node's next start. It returns nil otherwise.
func (n *Node) findQueueFault(ctx context.Context) *queueFault {
	const isOff = "the request queue is off, so its requests are not decided, although publishes may still be acknowledged"
	off, consequence := n.queue.intake.Off(), isOff
	if off == "" {
		consequence = "the request queue is unsafe, and will be off after this node's next start"
	}
	unchanged := intake.Config{RequestBytes: beside.AsItIs, DenialBytes: beside.AsItIs}
	for _, want := range []jetstream.StreamConfig{unchanged.RequestStream(), unchanged.DenialStream()} {
		want.MaxMsgsPerSubject = 0
		_, err := beside.Open(ctx, n.js, want, n.logger)
		if err == nil || errors.Is(err, beside.ErrAway) {
			continue
		}
		first, recovery := n.describeRecovery()
		if _, err := n.js.Stream(ctx, want.Name); errors.Is(err, jetstream.ErrStreamNotFound) {
			return &queueFault{consequence, "the stream " + want.Name + " is missing",
				wire.AttentionChoice{Text: "to recreate it, " + first + " and run", Command: recovery}}
		}
		repair := wire.AttentionChoice{Text: "undo that change to the stream"}
		if n.connections.Server == nil {
			repair.Text += " (the node needs no restart) as the NATS administrator, with"
			repair.Command = "nats stream edit " + want.Name + " --interactive"
		}
		return &queueFault{consequence, err.Error(), repair}
	}
	if off != "" {
		return &queueFault{isOff, off, wire.AttentionChoice{Text: "if this lasts, check the NATS servers, and restart the node"}}
	}
	return nil
}

// describeRecovery returns the command that recreates missing streams, and what must be done first.
func (n *Node) describeRecovery() (first, command string) {
	commands := trust.NewCommands(n.dir)
	switch backup := n.dir.Config.Backup; {
	case n.connections.Server == nil:
		return "stop every node (and start this one first afterwards)", commands.Recover()
	case backup != "":
		return "stop the node", commands.Recover("--export", backup)
	}
	return "run effectd export --out log.jsonl, stop the node", commands.Recover("--export", "log.jsonl")
}

func (n *Node) reportLostQueue(isLost bool) {
	const check = "queue_missing"
	if !isLost {
		n.monitor.Clear(check)
		return
	}
	first, remedy := n.describeRecovery()
	const summary = "the stream " + wire.RequestStream + " is missing, with any requests that were queued in it"
	advice := "to recreate it, from the backup if there is one, " + first + " and run " + remedy
	n.monitor.Raise(monitor.Problem{Check: check, Remedy: remedy, Message: summary + "; " + advice, Advice: advice})
}

// item returns what `ledger.attention` lists in place of the queued requests, which cannot be counted.
func (o *queueOutage) item() wire.AttentionItem {
	if o.fault != nil {
		return attention.QueueOutage(o.since, o.fault.consequence, o.fault.cause, o.fault.repair)
	}
	state := "has no leader or is being repaired, so any queued requests are held up"
	if o.isLost {
		state = "is missing, with any requests that were queued in it"
	}
	return attention.QueueOutage(o.since, "the stream "+wire.RequestStream+" "+state, "", wire.AttentionChoice{})
}
