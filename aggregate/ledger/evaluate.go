package ledger

import (
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxEvaluationWait is how long a request may wait for its principal's earlier evaluations.
const maxEvaluationWait = 3 * time.Second

// evaluations lets each principal evaluate one payload at a time, so that its requests occupy at
// most one processor (W11).
type evaluations struct {
	locks sync.Map // of events.Actor to *sync.Mutex
}

// run calls evaluate when no other call for the principal is running. If that took longer than
// maxWait, run returns false instead, so a backlog drains at once.
func (e *evaluations) run(who events.Actor, maxWait time.Duration, evaluate func()) bool {
	known, ok := e.locks.Load(who)
	if !ok {
		known, _ = e.locks.LoadOrStore(who, new(sync.Mutex))
	}
	lock := known.(*sync.Mutex)
	if !lock.TryLock() {
		timeout := time.NewTimer(maxWait)
		defer timeout.Stop()
		lock.Lock()
		select {
		case <-timeout.C:
			lock.Unlock()
			return false
		default:
		}
	}
	defer lock.Unlock()
	evaluate()
	return true
}

// evaluate parses and evaluates the payload of cmd, so that the writer does not have to.
func (e *Endpoints) evaluate(cmd *aggregate.Prepare) (refusal *wire.Error) {
	ran := e.evaluations.run(cmd.Actor(), maxEvaluationWait, func() {
		var err error
		if cmd.Payload, err = operation.ParsePayload(cmd.Request.Payload); err != nil {
			refusal = wire.FieldError(wire.InvalidPayload, "payload", "it is not a JSON value")
			return
		}
		*cmd = e.ledger.State().Evaluate(*cmd)
	})
	if !ran {
		return wire.NewError(wire.QuotaExceeded, "the principal has too many payloads waiting to be validated; send fewer requests at once")
	}
	return refusal
}
