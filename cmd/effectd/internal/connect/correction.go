package connect

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// SubmitCorrection submits a request with `replaces`, and returns once the ledger has decided it. The ledger
// does so only when the step's attempt in flight has a result. If that takes longer than patience, the error
// satisfies [IsUndecided].
func SubmitCorrection(ctx context.Context, l *client.Client, r wire.SubmitRequest, patience time.Duration) (wire.Effect, error) {
	r.Wait = wire.WaitNone
	for deadline := time.Now().Add(patience); ; {
		r.TimeoutMS = max(1, min(time.Until(deadline), wire.MaxWait).Milliseconds())
		x, err := l.Submit(ctx, r)
		if !IsUndecided(err) || time.Until(deadline) < time.Millisecond {
			return x, err
		}
	}
}

// IsUndecided reports whether a correction has stopped the old request, but has not been decided itself.
func IsUndecided(err error) bool {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	return isRefusal && refusal.Code == wire.WaitTimeout && refusal.Effect == nil
}
