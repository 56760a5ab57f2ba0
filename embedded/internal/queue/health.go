package queue

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// Watch observes whether the queue moves, until ctx is canceled.
func (q *Queue) Watch(ctx context.Context) {
	for {
		q.Check(ctx)
		// The next round tries again after an error.
		_, _ = q.watch.Stuck(ctx, q.Intake, q.Store.Projection.State(), q.Ledger.Instant())
		if !wait.For(ctx, wait.UntilTick(attention.WatchInterval)) {
			return
		}
	}
}

// An Outage is a period in which the queue's stream is out of service.
type Outage struct {
	since  events.Instant
	isLost bool // only a recovery ends it
	// fault is set if the stream responds, but it or the denial stream is unfit for use.
	fault *defect
}

// A defect tells why the queue is off, or will be at the node's next start.
type defect struct {
	consequence, cause string
	repair             wire.AttentionChoice
}

func (f *defect) problem() monitor.Problem {
	p := monitor.Problem{Check: queueOffCheck, Remedy: f.repair.Command, Message: f.consequence + ": " + f.cause + "; " + f.repair.Text}
	if p.Remedy != "" {
		p.Message += " " + p.Remedy
	}
	return p
}

// Check reports the faults of the queue that no repair on this node reports. It returns the current
// outage, or nil if it finds none.
func (q *Queue) Check(ctx context.Context) *Outage {
	state := intake.QueueState{IsInService: true}
	if q.Ledger.Distrusted() == "" {
		var err error
		if state, err = intake.InspectQueue(ctx, q.Connections.JS); err != nil {
			return q.outage.Load()
		}
	}
	isLost := state.IsMissing && !state.HasCopy
	q.reportLostQueue(isLost)
	var fault *defect
	if state.IsInService && q.Ledger.Distrusted() == "" {
		fault = q.findQueueFault(ctx)
	}
	if fault == nil {
		q.Monitor.Clear(queueOffCheck)
	} else {
		q.Monitor.Raise(fault.problem())
	}
	if state.IsInService && fault == nil {
		q.outage.Store(nil)
		return nil
	}
	outage := &Outage{since: q.Ledger.Instant(), isLost: isLost, fault: fault}
	if before := q.outage.Load(); before != nil {
		outage.since = before.since
	}
	q.outage.Store(outage)
	return outage
}

const queueOffCheck = "queue_off"

// findQueueFault returns why the queue is off, or will be at the node's next start. It returns nil otherwise.
func (q *Queue) findQueueFault(ctx context.Context) *defect {
	const isOff = "the request queue is off, so its requests are not decided, although publishes may still be acknowledged"
	off, consequence := q.Intake.Off(), isOff
	if off == "" {
		consequence = "the request queue is unsafe, and will be off after this node's next start"
	}
	unchanged := intake.Config{RequestBytes: beside.AsItIs, DenialBytes: beside.AsItIs}
	for _, want := range []jetstream.StreamConfig{unchanged.RequestStream(), unchanged.DenialStream()} {
		want.MaxMsgsPerSubject = 0
		_, err := beside.Open(ctx, q.Connections.JS, want, q.Dir.Options.Logger)
		if err == nil || errors.Is(err, beside.ErrAway) {
			continue
		}
		first, recovery := q.describeRecovery()
		if _, err := q.Connections.JS.Stream(ctx, want.Name); errors.Is(err, jetstream.ErrStreamNotFound) {
			return &defect{consequence, "the stream " + want.Name + " is missing",
				wire.AttentionChoice{Text: "to recreate it, " + first + " and run", Command: recovery}}
		}
		repair := wire.AttentionChoice{Text: "undo that change to the stream"}
		if q.Connections.Server == nil {
			repair.Text += " (the node needs no restart) as the NATS administrator, with"
			repair.Command = "nats stream edit " + want.Name + " --interactive"
		}
		return &defect{consequence, err.Error(), repair}
	}
	if off != "" {
		return &defect{isOff, off, wire.AttentionChoice{Text: "if this lasts, check the NATS servers, and restart the node"}}
	}
	return nil
}

// describeRecovery returns the command that recreates missing streams, and what must be done first.
func (q *Queue) describeRecovery() (first, command string) {
	commands := trust.NewCommands(q.Dir)
	switch backup := q.Dir.Config.Backup; {
	case q.Connections.Server == nil:
		return "stop every node (and start this one first afterwards)", commands.Recover()
	case backup != "":
		return "stop the node", commands.Recover("--export", backup)
	}
	return "run effectd export --out log.jsonl, stop the node", commands.Recover("--export", "log.jsonl")
}

func (q *Queue) reportLostQueue(isLost bool) {
	const check = "queue_missing"
	if !isLost {
		q.Monitor.Clear(check)
		return
	}
	first, remedy := q.describeRecovery()
	const summary = "the stream " + wire.RequestStream + " is missing, with any requests that were queued in it"
	advice := "to recreate it, from the backup if there is one, " + first + " and run " + remedy
	q.Monitor.Raise(monitor.Problem{Check: check, Remedy: remedy, Message: summary + "; " + advice, Advice: advice})
}

// Item returns what `ledger.attention` lists in place of the queued requests, which cannot be counted.
func (o *Outage) Item() wire.AttentionItem {
	if o.fault != nil {
		return attention.QueueOutage(o.since, o.fault.consequence, o.fault.cause, o.fault.repair)
	}
	state := "has no leader or is being repaired, so any queued requests are held up"
	if o.isLost {
		state = "is missing, with any requests that were queued in it"
	}
	return attention.QueueOutage(o.since, "the stream "+wire.RequestStream+" "+state, "", wire.AttentionChoice{})
}

// Outage returns the outage that the latest check has found, or nil.
func (q *Queue) Outage() *Outage { return q.outage.Load() }

// Describe adds the state of the queue to a view.
func (q *Queue) Describe(v *monitor.View) {
	v.Overflows, v.IsQueueOut = q.Intake.Overflows(), q.Outage() != nil
}

// AddRequests adds the queued and the denied requests to x.
func (q *Queue) AddRequests(ctx context.Context, x *attention.Sources) error {
	var queueErr, denialErr error
	if outage := q.Outage(); outage == nil || outage.fault != nil {
		x.Stuck, queueErr = q.watch.Stuck(ctx, q.Intake, x.Projection.State(), x.Now)
	}
	x.Denials, denialErr = q.Intake.OpenDenials(ctx)
	x.Close, x.Losses = q.Intake.CloseDenial, q.lostDenials()
	return errors.Join(queueErr, denialErr)
}
