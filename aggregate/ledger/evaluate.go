package ledger

import (
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxEvaluationWait is the maximum time that a request waits for earlier payloads from the same
	// principal to be evaluated.
	maxEvaluationWait = 3 * time.Second
	// costlyEvaluationThreshold is the duration above which an evaluation counts against the
	// principal's CPU share. Evaluating a typical payload takes about a tenth of this duration.
	costlyEvaluationThreshold = 200 * time.Microsecond
	// contentionWindow is how long a principal counts as active after its last evaluation.
	contentionWindow = time.Minute
	// evaluationShareDivisor limits each principal's CPU share: a principal can spend at most
	// 1/evaluationShareDivisor of the elapsed time on costly evaluations.
	evaluationShareDivisor = 4
	// evaluationBurst is how far a principal may exceed its CPU share before being throttled. The
	// allowance avoids throttling when an ordinary evaluation is slow only because its goroutine
	// was preempted.
	evaluationBurst = 50 * time.Millisecond
)

// An evaluationLimiter allows each principal to evaluate only one payload at a time (invariant
// W11). While other principals are active, it also limits a principal's costly evaluations to a
// quarter of the elapsed time.
//
// Without that limit, a CPU-bound evaluation would delay other requests by a full time slice of the
// Go scheduler, which is about twenty times the usual request latency.
type evaluationLimiter struct {
	turns sync.Map // maps events.Actor to *principalThrottle

	mu       sync.Mutex
	latest   events.Actor // the principal that made the most recent request
	latestAt time.Time
	otherAt  time.Time // time of the latest request by any other principal
}

// recordRequest records a request, and reports whether another principal is active.
func (e *evaluationLimiter) recordRequest(who events.Actor, at time.Time) (contended bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if who != e.latest {
		e.latest, e.otherAt = who, e.latestAt
	}
	e.latestAt = at
	return at.Sub(e.otherAt) < contentionWindow
}

type principalThrottle struct {
	sync.Mutex
	withinShareAt time.Time // time at which the principal will be back within its CPU share
}

// run waits for the principal's turn and then calls evaluate. If the wait would exceed maxWait, it
// returns false instead, so that a backlog drains quickly.
//
//nolint:forbidigo // The clock paces work here, and decides nothing that is logged.
func (e *evaluationLimiter) run(who events.Actor, maxWait time.Duration, evaluate func()) bool {
	known, ok := e.turns.Load(who)
	if !ok {
		known, _ = e.turns.LoadOrStore(who, new(principalThrottle))
	}
	turn, arrived := known.(*principalThrottle), time.Now()
	contended := e.recordRequest(who, arrived)
	turn.Lock()
	defer turn.Unlock()
	start := time.Now()
	delay := max(0, turn.withinShareAt.Add(-evaluationBurst).Sub(start))
	if start.Sub(arrived)+delay > maxWait {
		return false
	}
	if delay > 0 {
		time.Sleep(delay)
		start = time.Now()
	}
	evaluate()
	if took := time.Since(start); contended && took > costlyEvaluationThreshold {
		// Cap the penalty, so that one evaluation on a stalled machine cannot lock a principal out.
		turn.withinShareAt = maxTime(turn.withinShareAt, start).Add(min(evaluationShareDivisor*took, took+maxEvaluationWait/3))
	}
	return true
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// evaluate parses and evaluates the payload of cmd, so that the writer does not have to.
func (e *Endpoints) evaluate(cmd *aggregate.Prepare) (refusal *wire.Error) {
	ran := e.evaluations.run(cmd.Actor(), maxEvaluationWait, func() {
		var err error
		if cmd.Payload, err = operation.ParsePayload(cmd.Request.Payload); err != nil {
			refusal = wire.FieldError(wire.InvalidPayload, "payload", "the payload is not valid JSON")
			return
		}
		*cmd = e.ledger.State().Evaluate(*cmd)
	})
	if !ran {
		return wire.NewError(wire.QuotaExceeded, "the principal has too many payloads waiting to be validated; send fewer requests at once")
	}
	return refusal
}
