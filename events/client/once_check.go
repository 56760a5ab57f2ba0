package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrNotFound is the error with which a check states that the service has no record of the action, and
// would have one if it had acted. See [WithCheck]. It counts only by itself or wrapped, and not if it is
// joined with another error.
var ErrNotFound = errors.New("the service has no record of the action")

// A checkFunc is the argument of [WithCheck].
type checkFunc[T any] = func(context.Context) (T, bool, error)

// settleByCheck looks for the action of an unknown effect. It returns the value of an action that was
// found, or reports that the ledger has accepted its absence, so that the call can begin again.
func settleByCheck[T any](ctx context.Context, o *onceCall, check checkFunc[T]) (_ T, isAbsent bool, _ error) {
	var zero T
	scope := newScope(ctx, o)
	defer scope.hasEnded.Store(true)
	value, found, err := check(scope.attach(ctx))
	switch {
	case isNotFound(err) && !found:
		err = o.reportNotFound(ctx)
		return zero, err == nil, err
	case err != nil:
		return zero, false, fmt.Errorf("%w; the check failed: %w", newUnknownError(o.effect), err)
	case !found:
		return zero, false, newUnknownError(o.effect)
	}
	if failure := findFailedResponse(value); failure != nil {
		return zero, false, fmt.Errorf("%w; the check returned %w, which proves nothing", newUnknownError(o.effect), failure)
	}
	err = o.finish(ctx, wire.FinishRequest{Found: true, Outcome: events.OutcomeSucceeded, Result: storableResult(o, value)})
	if err == nil && !isDone(o.effect) {
		err = errors.New("the ledger has conflicting evidence")
	}
	if err != nil {
		return zero, false, fmt.Errorf("%w; the check found the action, but could not settle the effect: %w", newUnknownError(o.effect), err)
	}
	return value, false, nil
}

// isNotFound is stricter than [errors.Is], because a joined error may stand for a lookup that failed.
func isNotFound(err error) bool {
	for ; err != nil; err = errors.Unwrap(err) {
		if err == ErrNotFound { //nolint:errorlint // the loop unwraps
			return true
		}
	}
	return false
}

// reportNotFound settles the unknown effect as no_effect, if the reply before the check allows that.
func (o *onceCall) reportNotFound(ctx context.Context) error {
	const futile = "the check found nothing, but that does not settle the effect, because "
	e := o.effect
	switch c := e.Check; {
	case c == nil:
		return fmt.Errorf("%w; %sthe node is too old to accept it; upgrade it to 0.10.0 or later", newUnknownError(e), futile)
	case c.Obstacle != "" && c.WaitMS > 0:
		return fmt.Errorf("%w: %s%s; do not use another key; %w", ErrOutcomeUnknown, futile, c.Obstacle, ErrTryLater)
	case c.Obstacle != "":
		return fmt.Errorf("%w; %s%s", newUnknownError(e), futile, c.Obstacle)
	}
	if err := o.finish(ctx, wire.FinishRequest{NotFoundAt: e.Check.At, Outcome: events.OutcomeNoEffect}); err != nil {
		return fmt.Errorf("%w; the check found nothing, but could not settle the effect: %w", newUnknownError(e), err)
	}
	return nil
}
