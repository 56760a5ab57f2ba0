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
	scope.countInParents(1, 1)
	r := wire.FinishRequest{Outcome: wire.FinishUnknown, Ending: events.EndingAbandoned, Error: "the function panicked, or ended its goroutine"}
	stopSigns := o.startSigns(ctx)
	defer func() {
		scope.hasEnded.Store(true)
		stopSigns()
		if r.Ending != events.EndingAbandoned {
			scope.countInParents(0, -1)
		}
		o.report(ctx, r)
	}()
	value, err = do(scope.attach(ctx))
	if err == nil && holdsLazy(reflect.ValueOf(value), map[[2]uintptr]bool{}) {
		err = fmt.Errorf("%w: the function returned a %T, whose work may not have run yet", ErrOutcomeUnknown, value)
		r.Error = err.Error()
		return value, err
	}
	if err == nil {
		r = wire.FinishRequest{Outcome: events.OutcomeSucceeded} // first, because a MarshalJSON method can panic
		r.Result = storableResult(o, value)
		return value, nil
	}
	text := err.Error()
	r = wire.FinishRequest{Outcome: o.outcomeOf(err, scope), Error: strings.ToValidUTF8(text[:min(len(text), maxReportedError)], "?")}
	if r.Outcome == wire.FinishUnknown {
		r.Ending = endingOf(ctx, err, scope)
	} else {
		scope.countInParents(-1, 0)
	}
	if claimsNothingDone(err) {
		err = usedProofError{err}
	}
	return value, err
}

// outcomeOf returns the outcome that a function's error proves, and warns if its claim is overruled.
func (o *onceCall) outcomeOf(err error, scope *onceScope) events.Outcome {
	const overruled = "the outcome is unknown although the function reported that it did nothing, because "
	if !claimsNothingDone(err) {
		return wire.FinishUnknown
	}
	isDecline := errors.Is(err, ErrDeclined)
	switch doubt := findDoubt(err, isDecline); {
	case scope.nested.Load() > 0:
		o.warn(overruled + "a nested call may have acted")
	case doubt != "":
		o.warn(overruled+"its error shows %s", doubt)
	case isDecline:
		return events.OutcomeFailed
	default:
		return events.OutcomeNoEffect
	}
	return wire.FinishUnknown
}

// endingOf tells whether the work of a function that has returned err may go on. A canceled function
// often returns without waiting for its goroutines.
func endingOf(ctx context.Context, err error, scope *onceScope) events.Ending {
	if ctx.Err() != nil || errors.Is(err, context.Canceled) || scope.unfinished.Load() > 0 {
		return events.EndingAbandoned
	}
	return events.EndingComplete
}

// report records the outcome of a granted call, and warns if that fails.
func (o *onceCall) report(ctx context.Context, r wire.FinishRequest) {
	r.Claim = o.request.Claim
	if !acceptsSigns(o.effect) {
		r.Ending = ""
	}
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

// finish sends r for the call's effect. If that is refused as invalid, it sends the bare outcome.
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
	case r.Error == "" && r.Ending == "":
		return refusal
	}
	r.Result, r.Error, r.Ending = nil, "", ""
	return o.finish(ctx, r)
}
