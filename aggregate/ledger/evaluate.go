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
	// maxEvaluationWait is how long a request may wait for its principal's earlier evaluations.
	maxEvaluationWait = 3 * time.Second
	// costlyEvaluation is the duration above which an evaluation uses up the principal's share of
	// the processor. An ordinary payload takes a tenth of it.
	costlyEvaluation = 200 * time.Microsecond
	// contentionWindow is how long a principal counts as active after its last evaluation.
	contentionWindow = time.Minute
	// evaluationShare is the inverse of the share of time that costly evaluations may take.
	evaluationShare = 4
	// evaluationBurst is the debt that a principal may have before its evaluations are delayed. It
	// absorbs an ordinary evaluation that the scheduler interrupted.
	evaluationBurst = 50 * time.Millisecond
)

// evaluations lets each principal evaluate one payload at a time (W11). While another principal is
// active, a principal may spend only a quarter of the time on costly evaluations. A goroutine that
// computes without pause would delay other requests by the scheduler's time slice, which is twenty
// times their usual latency.
type evaluations struct {
	turns sync.Map // maps events.Actor to *evaluationTurn

	mu       sync.Mutex
	latest   events.Actor // the principal of the latest request
	latestAt time.Time
	otherAt  time.Time // time of the latest request by any other principal
}

// arrive records a request, and reports whether another principal is active.
func (e *evaluations) arrive(who events.Actor, at time.Time) (contended bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if who != e.latest {
		e.latest, e.otherAt = who, e.latestAt
	}
	e.latestAt = at
	return at.Sub(e.otherAt) < contentionWindow
}

type evaluationTurn struct {
	sync.Mutex
	paidAt time.Time // when the principal's costly evaluations are back within its share
}

// run calls evaluate when it is the principal's turn. If that would take longer than maxWait, run
// returns false instead, so a backlog drains at once.
//
//nolint:forbidigo // The clock paces work here, and decides nothing that is logged.
func (e *evaluations) run(who events.Actor, maxWait time.Duration, evaluate func()) bool {
	known, ok := e.turns.Load(who)
	if !ok {
		known, _ = e.turns.LoadOrStore(who, new(evaluationTurn))
	}
	turn, arrived := known.(*evaluationTurn), time.Now()
	contended := e.arrive(who, arrived)
	turn.Lock()
	defer turn.Unlock()
	start := time.Now()
	delay := max(0, turn.paidAt.Add(-evaluationBurst).Sub(start))
	if start.Sub(arrived)+delay > maxWait {
		return false
	}
	if delay > 0 {
		time.Sleep(delay)
		start = time.Now()
	}
	evaluate()
	if took := time.Since(start); contended && took > costlyEvaluation {
		// The cap keeps a stalled machine from locking a principal out.
		turn.paidAt = later(turn.paidAt, start).Add(min(evaluationShare*took, took+maxEvaluationWait/3))
	}
	return true
}

func later(a, b time.Time) time.Time {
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
			refusal = wire.FieldError(wire.InvalidPayload, "payload", "is not valid JSON")
			return
		}
		*cmd = e.ledger.State().Evaluate(*cmd)
	})
	if !ran {
		return wire.NewError(wire.QuotaExceeded, "the principal has too many payloads waiting to be validated; send fewer requests at once")
	}
	return refusal
}
