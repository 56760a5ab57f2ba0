package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The ledger does not announce an approval, so a write with an open call polls for it. A write that
// could not run yet polls less often.
const (
	pollInterval     = 100 * time.Millisecond
	slowPollInterval = time.Second
)

// maxLostAdmissions is how often a write continues after the ledger has failed during its admission.
const maxLostAdmissions = 3

type stage int

const (
	stagePreparing stage = iota
	stageApproval
	stageTurn
	stageAdmitted
	stageSent
	stageInput // the server waits for a continuation
	stageEnded
)

// A write is one step. Its goroutine takes it through the ledger to the server, while the agent's
// calls come and go.
type write struct {
	g       *guard
	step    string
	payload wire.GuardedCall
	woken   chan struct{}
	// undelivered has the same calls whose results no client had when the write was prepared.
	undelivered []wire.Effect
	// foreignAsks has the patterns in Ask that named none of the server's tools when the write began.
	foreignAsks []string

	ctx     context.Context // done when nothing further may be sent
	stop    context.CancelCauseFunc
	awaited context.Context // done when the server's response is no longer wanted
	abandon context.CancelCauseFunc

	// These fields are protected by guard.mu.
	stage      stage
	calls      []*call
	hasRoots   bool
	summon     func() bool // shows the approval page once, and reports whether a person sees it
	directions string      // for the approver
	whyAsked   string      // set if an unmatched name in Ask requires the approval
	question   object      // the last input_required result
	kept       *reply      // a response that arrived while no call was open
}

var (
	errTooLarge  = errors.New("the call needs approval, but its arguments are too large for the ledger's records; split it into smaller calls")
	errSoftLimit = errors.New("the limit of writes without approval was reached while the call waited, and only a further call can ask for that approval")
	errNoReview  = errors.New("the call needs approval, but the ledger's policy has lost the rule \"guard-needs-approval\"; the user has to restore it")
)

// startWrite runs under guard.mu.
func (g *guard) startWrite(step string, payload wire.GuardedCall) *write {
	w := &write{g: g, step: step, payload: payload, woken: make(chan struct{}, 1), foreignAsks: g.findForeignAsks()}
	w.ctx, w.stop = context.WithCancelCause(g.ctx)
	w.awaited, w.abandon = context.WithCancelCause(context.Background())
	previous, prepared := g.prepared, make(chan struct{})
	g.writes[step], g.prepared = w, prepared
	g.work.Go(func() {
		if previous != nil {
			<-previous // so that the approver sees the writes in the order of the calls
		}
		x, err := w.prepare()
		close(prepared)
		switch {
		case codeOf(err) == wire.BindingMismatch:
			w.end(g.describeStep(step, w.payload))
		case err != nil:
			w.end(replyUnrecorded(err))
		case x.Repeat && !isBeforeAdmission(x):
			w.end(replyUsedStep(step, x, ""))
		default:
			w.end(w.follow(x))
		}
	})
	return w
}

func codeOf(err error) wire.Code {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code
	}
	return ""
}

func isBeforeAdmission(x wire.Effect) bool {
	return x.State == wire.StatePrepared || x.State == wire.StatePermitted
}

// prepare creates the write's effect.
func (w *write) prepare() (x wire.Effect, err error) {
	g := w.g
	if w.bindRoots(); w.ctx.Err() != nil {
		return x, context.Cause(w.ctx)
	}
	undelivered, err := w.findUndelivered()
	if err != nil {
		return x, err
	}
	w.undelivered = undelivered
	payload := w.payload
	if len(undelivered) > 0 {
		payload.Session += " repeats " + string(undelivered[len(undelivered)-1].EffectID)
	} else if name, isUnmatched := w.findUnmatchedAsk(); isUnmatched {
		payload.Session += wire.UnmatchedAskMark + name
		g.locked(func() { w.whyAsked = payload.DescribeUnmatchedAsk() })
	} else if g.isAllowed(w.payload.Tool) && !w.repeatsTask() {
		// The ledger refuses an allowed call while the same call is open under another step.
		x, err = w.prepareAllowed()
		if x.State == wire.StatePermitted {
			w.checkNotOvertaken()
		}
		if codeOf(err) != wire.DuplicateEffect {
			return x, err
		}
	}
	x, err = g.Ledger.Prepare(g.ctx, w.step, payload, false)
	if codeOf(err) == wire.RecordTooLarge && len(undelivered) > 0 {
		return x, fmt.Errorf("the same call was already sent as the effect %s, so check what happened first; %w", undelivered[0].EffectID, errTooLarge)
	}
	if codeOf(err) == wire.RecordTooLarge {
		return x, errTooLarge
	}
	if x.State == wire.StatePermitted && x.Permit.Kind != events.AuthorizationApproval {
		w.stop(errNoReview)
	}
	return x, err
}

func (w *write) prepareAllowed() (wire.Effect, error) {
	x, err := w.g.Ledger.Prepare(w.g.ctx, w.step, w.payload, true)
	if codeOf(err) != wire.RecordTooLarge {
		return x, err
	}
	digestOnly := w.payload
	digestOnly.Arguments = ""
	x, err = w.g.Ledger.Prepare(w.g.ctx, w.step, digestOnly, true)
	if x.State == wire.StatePrepared {
		w.stop(errTooLarge) // nobody can judge a digest
	}
	return x, err
}

// follow takes a prepared effect to its end, and returns the last reply.
func (w *write) follow(x wire.Effect) reply {
	lostAdmissions := 0
	for w.ctx.Err() == nil {
		switch x.State {
		case wire.StatePrepared:
			w.waitForApproval(x)
		case wire.StatePermitted, wire.StateAdmitted:
			c, claim, err := w.admit(x)
			if claim != nil {
				return w.perform(c, claim, x)
			}
			if err != nil {
				lostAdmissions++
				if lostAdmissions == maxLostAdmissions {
					w.stop(err)
				}
			}
		default:
			return replyUnsent(w.step, x, nil)
		}
		x = w.refresh(x)
	}
	cause := context.Cause(w.ctx)
	if ended, err := w.g.Ledger.Withdraw(w.g.ctx, x, cause.Error()); err == nil {
		x = ended
	} else if current, err := w.g.Ledger.Get(w.ctx, w.step); err == nil {
		x = current
	}
	return replyUnsent(w.step, x, cause)
}

// refresh waits for an open call, and returns the effect's current state.
func (w *write) refresh(x wire.Effect) wire.Effect {
	for w.await(w.ctx, func() bool { return len(w.calls) > 0 }) {
		current, err := w.g.Ledger.Get(w.g.ctx, w.step)
		switch {
		case err == nil && current.EffectID == x.EffectID:
			return current
		case err == nil, codeOf(err) == wire.UnknownEffect:
			w.stop(errors.New("the ledger no longer has the call"))
		default:
			w.postpone(err)
		}
	}
	return x
}

// postpone tells the open calls why the write cannot go on now.
func (w *write) postpone(cause error) {
	w.g.locked(func() {
		if w.ctx.Err() == nil {
			w.answerAll(replyPostponed(cause))
		}
	})
}

// waitForApproval waits for one poll interval, or returns the link if no person is expected.
func (w *write) waitForApproval(x wire.Effect) {
	g, interval := w.g, slowPollInterval
	directions := g.Approver.Directions(x)
	g.locked(func() {
		w.stage, w.directions = stageApproval, directions
		if w.isNext() {
			interval = pollInterval
		}
		if w.summon == nil {
			w.summon = g.findSummons(x)
		}
	})
	isHeld := w.summon()
	if g.Hold != nil {
		isHeld = *g.Hold > 0
	}
	if isHeld {
		g.locked(func() { w.reportProgress(strings.TrimSpace("waiting for approval: " + directions + "\n" + w.whyAsked)) })
		w.sleep(w.ctx, interval)
		return
	}
	g.locked(func() {
		w.answerAll(w.replyWaiting())
		if g.Hold == nil {
			w.summon = nil // a person may have opened the console by the next call
		}
	})
}

// findSummons lets the writes that wait together share one approval page. It runs under guard.mu.
func (g *guard) findSummons(x wire.Effect) func() bool {
	if i := slices.IndexFunc(g.line, func(w *write) bool { return w.stage == stageApproval && w.summon != nil }); i >= 0 {
		return g.line[i].summon
	}
	return sync.OnceValue(func() bool { return g.Approver.Summon(g.ctx, x) })
}

// admit waits for the write's turn, and admits its effect. It returns no claim if the write has to
// wait or has ended, and an error if the ledger has failed.
func (w *write) admit(x wire.Effect) (*call, Claim, error) {
	w.g.locked(func() { w.stage = stageTurn })
	c := w.awaitTurn(w.ctx, stageAdmitted)
	if c == nil {
		return nil, nil, nil
	}
	claim, err := w.g.Ledger.Admit(w.ctx, x)
	if err == nil {
		return c, claim, nil
	}
	w.g.locked(func() { w.stage = stageTurn; w.endTurn() })
	switch refusal, isRefusal := errors.AsType[*wire.Error](err); {
	case !isRefusal:
		return nil, nil, err
	case refusal.Effect != nil && !isBeforeAdmission(*refusal.Effect):
	case refusal.Limit != nil && refusal.Limit.Over == events.OverApproval:
		w.stop(errSoftLimit)
	default:
		w.postpone(err)
	}
	return nil, nil, nil
}

// awaitTurn waits until the write is next and the server is ready. It returns nil if ctx is done.
func (w *write) awaitTurn(ctx context.Context, next stage) *call {
	isNext := func() bool {
		if !w.isNext() {
			w.reportProgress("waiting for an earlier write")
		}
		return w.isNext()
	}
	for w.await(ctx, isNext) {
		if err := w.g.Server.Ready(ctx); err != nil {
			w.postpone(err)
		} else if c := w.takeTurn(next); c != nil {
			return c
		}
	}
	return nil
}

// deliver replies to the open calls, or keeps the server's response for the next one. The ledger can
// reproduce any other reply. It runs under guard.mu.
func (w *write) deliver(r reply) {
	w.kept = nil
	if len(w.calls) == 0 && r.response != nil {
		w.kept = &r
	}
	w.answerAll(r)
}

func (w *write) end(r reply) {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	w.stage = stageEnded
	w.stop(nil)
	w.endTurn()
	if w.deliver(r); w.kept == nil {
		delete(w.g.writes, w.step)
	}
}
