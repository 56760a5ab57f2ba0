package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// maxReportedError is the number of bytes of an error's text that [Once] reports.
const maxReportedError = 4096

// perform calls the function of a granted call, and reports how it ended (invariants C7 and C8).
func perform[T any](ctx context.Context, o *onceCall, do func(context.Context) (T, error)) (value T, err error) {
	if ctx.Err() != nil {
		o.report(ctx, wire.FinishRequest{Outcome: events.OutcomeNoEffect, Error: describeError(fmt.Errorf("the call was canceled before it started: %w", ctx.Err()), false)})
		return value, o.newError(ctx.Err())
	}
	scope := newScope(ctx, o)
	scope.countInParents(1, 1)
	tellEnclosingCommands()
	r := wire.FinishRequest{Outcome: wire.FinishUnknown, Ending: events.EndingAbandoned}
	stopSigns := o.startSigns(ctx)
	defer func() {
		scope.hasEnded.Store(true)
		stopSigns()
		if r.Ending != events.EndingAbandoned {
			scope.countInParents(0, -1)
		}
		if r.Outcome == wire.FinishUnknown && r.Error == "" {
			r.Error = formatError("panic", scope.sends.hasSent(), "the function panicked, or ended its goroutine")
		}
		o.report(ctx, r)
	}()
	watched := scope.sends.attach(scope.attach(ctx))
	if o.acceptsNotConnected {
		scope.sends.runLabeled(watched, func(ctx context.Context) { value, err = do(ctx) })
	} else {
		value, err = do(watched)
	}
	if err == nil && holdsLazy(reflect.ValueOf(value), map[[2]uintptr]bool{}) {
		err = fmt.Errorf("%w: the function returned a %T, whose work may not have run yet", ErrOutcomeUnknown, value)
		r.Error = describeError(err, scope.sends.hasSent())
		return value, err
	}
	if err == nil {
		if failure := findFailedResponse(value); failure != nil {
			r.Ending = endingOf(ctx, failure, scope)
			r.Error = describeError(fmt.Errorf("the function returned %w", failure), scope.sends.hasSent())
			return value, fmt.Errorf("%w: the function returned %w; do not use another key; ask an operator to check the service's records "+
				"(effectd settle %s --outcome OUTCOME --source TEXT --reference TEXT)", ErrOutcomeUnknown, failure, o.effect.EffectID)
		}
		r = wire.FinishRequest{Outcome: events.OutcomeSucceeded} // first, because a MarshalJSON method can panic
		r.Result = storableResult(o, value)
		return value, nil
	}
	outcome, isNotConnected, objection := o.judge(err, scope)
	reported := err
	if objection != "" {
		o.warn("the outcome is unknown, because %s", objection)
		reported = fmt.Errorf("%w (the outcome is unknown, because %s)", err, objection)
	}
	r = wire.FinishRequest{Outcome: outcome, Error: describeError(reported, scope.sends.hasSent())}
	if r.Outcome == wire.FinishUnknown {
		r.Ending = endingOf(ctx, err, scope)
	} else {
		scope.countInParents(-1, 0)
	}
	if isNotConnected {
		return value, usedProofError{fmt.Errorf("%w: %w; %w", ErrNotConnected, err, ErrTryLater)}
	}
	if claimsNothingDone(err) {
		err = usedProofError{err}
	}
	return value, err
}

// judge returns the outcome that a function's error proves. If it overrules the author's statement,
// objection has the reason.
func (o *onceCall) judge(err error, scope *onceScope) (_ events.Outcome, isNotConnected bool, objection string) {
	var doubt string
	if o.acceptsNotConnected {
		isNotConnected, doubt = judgeConnectFailure(err, &scope.sends)
	}
	if isNotConnected && doubt == "" && scope.sends.recordOpenConnection() {
		doubt = "a network failure after the function had opened another connection"
	}
	isDecline := !isNotConnected && errors.Is(err, ErrDeclined)
	if !isNotConnected {
		if !claimsNothingDone(err) {
			return wire.FinishUnknown, false, ""
		}
		doubt = findDoubt(err, isDecline, &scope.sends)
	}
	objection = findObjection(scope, doubt)
	if objection != "" {
		return wire.FinishUnknown, false, objection
	}
	if isDecline {
		return events.OutcomeFailed, false, ""
	}
	return events.OutcomeNoEffect, isNotConnected, ""
}

// findObjection returns why a function may have acted despite its error, or "". doubt is from [findDoubt].
func findObjection(scope *onceScope, doubt string) string {
	switch {
	case scope.nested.Load() > 0:
		return "a nested call may have acted"
	case doubt != "":
		return "the function's error shows " + doubt
	}
	return scope.sends.describeEarlierTry()
}

func describeError(err error, hasSent bool) string {
	message := err.Error()
	if status := describeStatus(err); status != "" && !strings.HasPrefix(message, status) {
		message = status + ": " + message
	}
	return formatError(rootCauseType(err), hasSent, message)
}

// formatError returns the `error` of a report, which begins with the call's group.
func formatError(group string, hasSent bool, message string) string {
	if hasSent {
		group += "+sent"
	}
	text := group + ": " + message
	return strings.ToValidUTF8(text[:min(len(text), maxReportedError)], "?")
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
			"effectd settle %s --outcome %s --source caller --reference %s", err, id, outcome, hint.Quote(o.request.Key))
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
