package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxReportedError is the number of bytes of an error's text that [Once] reports.
const maxReportedError = 4096

// perform calls the function of a granted call, and reports how it ended (invariants C7 and C8).
func perform[T any](ctx context.Context, o *onceCall, do func(context.Context) (T, error)) (value T, err error) {
	if ctx.Err() != nil {
		o.report(ctx, wire.FinishRequest{Outcome: events.OutcomeNoEffect, Error: "the call was canceled before it started"})
		return value, o.newError(ctx.Err())
	}
	scope := newScope(ctx, o)
	scope.countInParents(1)
	r := wire.FinishRequest{Outcome: wire.FinishUnknown, Error: "the function panicked, or ended its goroutine"}
	defer func() {
		scope.hasEnded.Store(true)
		o.report(ctx, r)
	}()
	value, err = do(scope.attach(ctx))
	if err == nil && holdsLazy(reflect.ValueOf(value), map[[2]uintptr]bool{}) {
		err = fmt.Errorf("%w: the function returned a %T, whose work may not have run yet", ErrOutcomeUnknown, value)
	}
	if err == nil {
		r = wire.FinishRequest{Outcome: events.OutcomeSucceeded} // first, because a MarshalJSON method can panic
		r.Result = storableResult(o, value)
		return value, nil
	}
	text := err.Error()
	r.Error = strings.ToValidUTF8(text[:min(len(text), maxReportedError)], "?")
	if !provesNothingDone(err) {
		return value, err
	}
	if scope.nested.Load() > 0 {
		o.warn("the outcome is unknown although the function reported that it did nothing, because a nested call may have acted")
		return value, usedProofError{err}
	}
	scope.countInParents(-1)
	r.Outcome = events.OutcomeNoEffect
	if errors.Is(err, ErrDeclined) {
		r.Outcome = events.OutcomeFailed
	}
	return value, usedProofError{err}
}

// A usedProofError wraps the error of one function, so that it proves nothing about enclosing calls.
type usedProofError struct{ error }

func (e usedProofError) Unwrap() error { return e.error }

// multiWrapType is the type of the errors that [fmt.Errorf] returns for several %w verbs.
var multiWrapType = reflect.TypeOf(fmt.Errorf("%w: %w", ErrNothingDone, ErrDeclined))

// provesNothingDone is stricter than [errors.Is]. Joined errors can stem from separate actions, so each
// of them needs its own proof. Only fmt.Errorf("%w: %w", ErrNothingDone, cause) describes one action.
//
//nolint:errorlint // the function walks the tree of errors itself
func provesNothingDone(err error) bool {
	isProof := func(err error) bool { return err == ErrNothingDone || err == ErrDeclined }
	switch e := err.(type) {
	case usedProofError, *OnceError:
		return false
	case interface{ Unwrap() []error }:
		parts := e.Unwrap()
		if reflect.TypeOf(err) == multiWrapType && slices.ContainsFunc(parts, isProof) {
			return true
		}
		return len(parts) > 0 && !slices.ContainsFunc(parts, func(part error) bool { return !provesNothingDone(part) })
	case interface{ Unwrap() error }:
		return provesNothingDone(e.Unwrap())
	}
	return isProof(err)
}

// report records the outcome of a granted call, and warns if that fails.
func (o *onceCall) report(ctx context.Context, r wire.FinishRequest) {
	r.Claim = o.request.Claim
	id := o.effect.EffectID
	switch err := o.finish(ctx, r); {
	case err != nil && r.Outcome == wire.FinishUnknown:
		o.warn("the ledger has not confirmed the report (%v); check the service's records, and then run: effectd settle %s "+
			"--outcome OUTCOME --source TEXT --reference TEXT", err, id)
	case err != nil:
		outcome := r.Outcome
		if outcome == events.OutcomeFailed { // `settle` would charge the maximum cost
			outcome = events.OutcomeNoEffect
		}
		o.warn("the ledger has not confirmed the outcome (%v); if the effect becomes unknown, run: "+
			"effectd settle %s --outcome %s --source caller --reference %s", err, id, outcome, quoteForShell(o.request.Key))
	case len(o.effect.Contradicted) > 0:
		o.warn("the outcome %s contradicts the recorded one; ask an operator to review it: effectd history %s", r.Outcome, id)
	}
}

// finish sends r for the call's effect. If its result or error text is refused, it sends the bare outcome.
func (o *onceCall) finish(ctx context.Context, r wire.FinishRequest) error {
	r.EffectID = o.effect.EffectID
	refusal, err := o.exchange(context.WithoutCancel(ctx), wire.EffectFinish, &r)
	switch {
	case refusal == nil:
		return err
	case !slices.Contains([]wire.Code{wire.InvalidRequest, wire.InvalidPayload, wire.RecordTooLarge}, refusal.Code):
		return refusal
	case r.Result != nil:
		o.warnOfDroppedResult(refusal)
	case r.Error == "":
		return refusal
	}
	r.Result, r.Error = nil, ""
	return o.finish(ctx, r)
}
