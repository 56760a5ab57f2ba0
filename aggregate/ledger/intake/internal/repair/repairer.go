package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	apiTimeout   = 5 * time.Second
	pollInterval = 2 * time.Second
	// maxQuietFailures is the number of failed looks after which a silent stream is reported.
	maxQuietFailures = 4
	checkServers     = "check that all NATS servers are running, and that the ledger's key has the permissions that effectd nats-config prints"
)

type timing struct {
	grace  time.Duration // how long a queue without a leader is left alone
	window time.Duration // see invariant R1; a replica starts an election after at most 9 s
	lease  time.Duration // see invariant R7
}

var defaultTiming = timing{grace: 2 * time.Second, window: 15 * time.Second, lease: 2 * time.Second}

// errChanged means that the queue is no longer in the state from which a step was chosen.
var errChanged = errors.New("the stream has changed in the meantime")

// errUnseen means that the queue could not be looked up.
var errUnseen = errors.New("the stream does not respond")

// A Repairer watches the queue and repairs it. Only the leader runs one.
type Repairer struct {
	JS  jetstream.JetStream
	Log *slog.Logger
	// Report is called with the reason why the queue is out of service, or with "".
	Report func(trouble string)
	// Deny stores a denial for each request, because it may have been decided before.
	Deny func(context.Context, []*Request) error

	timing    timing
	afterStep func(name string) // lets tests crash
	isClean   bool              // the queue was in service without a copy at the last look
	trouble   string
}

// Run repairs the queue whenever that is needed, until ctx is canceled.
func (r *Repairer) Run(ctx context.Context) {
	r.timing, r.afterStep = defaultTiming, func(name string) { r.Log.Info("repairing the request queue", "step", name) }
	defer r.Report("")
	for logged, failures := "", 0; ; {
		err := r.pass(ctx)
		failures++
		if err == nil {
			logged, failures = "", 0
		}
		if failures >= maxQuietFailures && r.trouble == "" && errors.Is(err, errUnseen) {
			r.isClean, r.trouble = false, "the state of the stream "+wire.RequestStream+" is unknown"
		}
		if err != nil && ctx.Err() == nil {
			if r.trouble != "" {
				r.Report(r.trouble + "; the leading node cannot repair it yet, and keeps trying: " + err.Error())
			}
			if !r.isClean && err.Error() != logged {
				logged = err.Error()
				r.Log.Warn("cannot repair the request queue; retrying", "error", err)
			}
		}
		if !wait.For(ctx, wait.UntilTick(pollInterval)) {
			return
		}
	}
}

// pass continues from whichever state the streams are in, until nothing is left to do or a step fails.
func (r *Repairer) pass(ctx context.Context) error {
	for {
		queue, err := lookUp(ctx, r.JS, wire.RequestStream)
		if err != nil {
			return fmt.Errorf("%w: %w; %s", errUnseen, err, checkServers)
		}
		if r.isClean && isInService(queue) {
			return nil
		}
		r.isClean = false
		if isInService(queue) {
			r.trouble = ""
			r.Report("")
		}
		saved, err := lookUpCopy(ctx, r.JS)
		if err != nil && isInService(queue) {
			return nil //nolint:nilerr // the queue works, and the next pass looks for a leftover copy again
		}
		if isStalled := queue != nil && isLeaderless(queue); isStalled && err != nil {
			r.report(stateLeaderless)
		}
		if err != nil {
			return err
		}
		isDone, err := r.advance(ctx, queue, saved)
		if isDone {
			r.isClean, r.trouble = true, ""
			r.Report("")
			return nil
		}
		if err != nil && !errors.Is(err, errChanged) {
			return err
		}
	}
}

func isInService(queue *jetstream.StreamInfo) bool {
	return queue != nil && !isLeaderless(queue) && phaseOf(queue) == ""
}

// advance takes the next step. Either stream may be nil.
func (r *Repairer) advance(ctx context.Context, queue *jetstream.StreamInfo, saved *savedCopy) (isDone bool, _ error) {
	switch {
	case queue == nil && saved == nil:
		return true, nil // no repair has deleted it, so only a recovery may create it
	case queue == nil:
		r.report(stateReplacing)
		return false, r.create(ctx, saved)
	case phaseOf(queue) == phaseRefill:
		r.report(stateReplacing)
		return false, r.refill(ctx, queue, saved)
	case saved != nil && !saved.Created.Equal(queue.Created):
		return false, r.retireCopy(ctx, queue, saved)
	case isLeaderless(queue):
		return false, r.removeIfStopped(ctx, queue)
	case phaseOf(queue) != "": // the replicas have elected a leader after all
		return false, r.open(ctx, queue)
	case saved != nil:
		return false, r.deleteStream(ctx, queue, savedStream)
	}
	return true, nil
}

const (
	stateLeaderless = "has no leader"
	stateReplacing  = "is being replaced"
)

// report announces that the queue is out of service. It keeps the reason why an earlier pass has failed.
func (r *Repairer) report(state string) {
	trouble := "queued requests are held up, because the stream " + wire.RequestStream + " " + state
	next := "; the leading node repairs it automatically"
	if state == stateLeaderless {
		next += " if its replicas have stopped"
	}
	if trouble != r.trouble {
		r.trouble = trouble
		r.Report(trouble + next)
	}
}

// lookAgain returns the queue's current state, or errChanged if it is another stream than `seen`, is in
// another phase, or has gained or lost its leader.
func (r *Repairer) lookAgain(ctx context.Context, seen *jetstream.StreamInfo) (*jetstream.StreamInfo, error) {
	now, err := lookUp(ctx, r.JS, wire.RequestStream)
	if err != nil {
		return nil, err
	}
	if now == nil || !now.Created.Equal(seen.Created) || phaseOf(now) != phaseOf(seen) || isLeaderless(now) != isLeaderless(seen) {
		return nil, errChanged
	}
	return now, nil
}

// change calls the JetStream API, provided that the queue is still as it was seen (invariant R7).
func (r *Repairer) change(ctx context.Context, seen *jetstream.StreamInfo, api string, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.timing.lease)
	defer cancel()
	if _, err := r.lookAgain(ctx, seen); err != nil {
		return err
	}
	return r.explain(api, call(ctx))
}

// explain adds the next step to the error of an API call. The server does not reply to a denied call.
func (r *Repairer) explain(api string, err error) error {
	if err == nil {
		return nil
	}
	next := checkServers
	if _, isRefusal := errors.AsType[*jetstream.APIError](err); isRefusal {
		next = "check the NATS servers' logs, and that the JetStream limits leave room for a copy of the queue in one more stream"
	}
	return fmt.Errorf("%s%s: %w; %s", beside.APIPrefix(r.JS.Options()), api, err, next)
}

// update changes the queue's configuration, and returns its new state.
func (r *Repairer) update(ctx context.Context, seen *jetstream.StreamInfo, c jetstream.StreamConfig) (*jetstream.StreamInfo, error) {
	failure := r.change(ctx, seen, "STREAM.UPDATE."+c.Name, func(ctx context.Context) error {
		_, err := r.JS.UpdateStream(ctx, c)
		return err
	})
	// A stream without a leader applies an update, but does not reply.
	want := *seen
	want.Config = c
	now, err := r.lookAgain(ctx, &want)
	if err != nil || now.Config.AllowDirect != c.AllowDirect {
		return nil, cmp.Or(failure, err, errChanged)
	}
	return now, nil
}

func (r *Repairer) deleteStream(ctx context.Context, queue *jetstream.StreamInfo, name string) error {
	err := r.change(ctx, queue, "STREAM.DELETE."+name, func(ctx context.Context) error { return r.JS.DeleteStream(ctx, name) })
	if err == nil {
		r.afterStep("deleted " + name)
	}
	return err
}

func (r *Repairer) createStream(ctx context.Context, c jetstream.StreamConfig) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, err := r.JS.CreateStream(ctx, c)
	if err == nil {
		r.afterStep("created " + c.Name)
	}
	return r.explain("STREAM.CREATE."+c.Name, err)
}

func sleep(ctx context.Context, d time.Duration) error {
	wait.For(ctx, d)
	return context.Cause(ctx)
}
