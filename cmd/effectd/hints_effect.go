package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the hints that suggest the next step for an effect. Following a hint must
// never execute the effect a second time.

const (
	unknownOutcomeWarning = "the effect may have happened, so do not submit it as a new request; "
	settleHint            = "an operator can record the proven outcome: effectd settle EFFECT"
	queryHint             = "an operator can query the service: effectd reconcile EFFECT"
	resubmitHint          = "an operator can resend the request with the same key: effectd reconcile EFFECT --method resubmit_same_key"
)

// recoveryOptions lists the reconciliation methods that are available for unknown effects.
type recoveryOptions struct{ query, resubmit bool }

// hint returns the hint for a single effect whose outcome is unknown, listing the available ways to
// resolve it.
func (r recoveryOptions) hint() string {
	var ways []string
	if r.query {
		ways = append(ways, queryHint)
	}
	if r.resubmit {
		ways = append(ways, resubmitHint)
	}
	return unknownOutcomeWarning + strings.Join(append(ways, settleHint), "; or ")
}

// lookUpRecoveryOptions returns the reconciliation methods available for at least one of the
// effects. If a contract cannot be read, the operation is assumed to support queries, because a
// query is always safe to try.
func (e *env) lookUpRecoveryOptions(effects ...wire.Effect) (r recoveryOptions) {
	if e.ledger == nil || len(effects) == 0 {
		return recoveryOptions{query: true}
	}
	// if the lookup fails, the hint is just less specific
	registered, _ := e.ledger.Operations(e.ctx)
	for _, x := range effects {
		i := slices.IndexFunc(registered.Items, func(o wire.Operation) bool { return o.Name == x.Operation && o.Version == x.Version })
		if i < 0 {
			r.query = true
			continue
		}
		o := registered.Items[i]
		keyIsValid := x.IdempotencyUntil.IsZero() || e.now().Before(x.IdempotencyUntil.Time())
		r.query = r.query || o.Supports[string(events.GuaranteeQuery)]
		r.resubmit = r.resubmit || o.Supports[string(events.GuaranteeResubmitSameKey)] && keyIsValid && !o.Retired
	}
	return r
}

// printUnknownEffectHint prints the hint for an unknown effect.
func (e *env) printUnknownEffectHint(x *wire.Effect) {
	if !e.json {
		e.note("  → %s", e.collectPlaceholders(x).expand(e.lookUpRecoveryOptions(*x).hint()))
	}
}

// printUnknownListingHint prints the hint for a listing that contains unknown effects. The effects
// argument is optional, and is used to make the hint more specific.
func (e *env) printUnknownListingHint(effects ...wire.Effect) {
	if e.json {
		return
	}
	text := "effects in the unknown state may have happened, so do not submit them as new requests; an operator can query the services: effectd reconcile --all"
	if e.lookUpRecoveryOptions(effects...).resubmit {
		text += "; or resend the requests with the same keys, if their contracts allow it: effectd reconcile --all --method " +
			"resubmit_same_key"
	}
	e.note("  → %s", text)
}

// attemptHint returns the hint for an effect that has been retried, can be retried, or must not be
// retried because its step is in doubt. It returns "" for any other effect.
func attemptHint(x *wire.Effect) string {
	switch {
	case x.LatestAttempt != "":
		return "this step has been retried; to see the latest attempt, run: effectd get " + shellQuote(string(x.LatestAttempt))
	case x.StepInDoubt:
		return "this step may have taken effect after all, so do not submit it again; ask an operator to check the service's records"
	case !x.Retryable:
		return ""
	}
	delay := ""
	if x.RetryAfterMS > 0 {
		delay = "wait " + formatDuration(time.Duration(x.RetryAfterMS)*time.Millisecond) + " as the service requested, then "
	}
	return "the effect did not happen; to try again, " + delay + "submit the same request with --retry --run-id " +
		shellQuote(string(x.RunID)) + " --step " + shellQuote(originalCausalID(x))
}

// originalCausalID returns the causal ID under which the effect's step was first submitted, without
// the "#n" suffix that later attempts carry.
func originalCausalID(x *wire.Effect) string {
	if x.RetryNumber == 0 {
		return string(x.CausalID)
	}
	return strings.TrimSuffix(string(x.CausalID), "#"+strconv.Itoa(x.RetryNumber))
}

// isContradicted reports whether later evidence contradicts the recorded outcome of this effect or
// of an earlier attempt at the same step.
func isContradicted(x *wire.Effect) bool {
	return len(x.Contradicted) > 0 || x.Reason == events.ReasonContradicted
}

// isCollected reports whether the effect's record has been collected. Its view then no longer shows
// whether it was a duplicate or was contradicted, so it is not safe to suggest a new step.
func isCollected(x *wire.Effect) bool { return x.Operation == "" }

// hintAfterAuthorityEnded returns the hint for an effect that is no longer authorized, for example
// because its task has been closed. The hint suggests submitting a new step only if the effect
// provably did not happen and cannot be retried.
func hintAfterAuthorityEnded(x *wire.Effect) string {
	switch {
	case x.State == wire.StateUnknown:
		// the effect is no longer authorized, so it can't be resubmitted
		return recoveryOptions{query: true}.hint()
	case attemptHint(x) != "":
		return attemptHint(x)
	case duplicateHint(x) != "":
		return duplicateHint(x)
	case isContradicted(x):
		return "this step may have taken effect after all, so do not submit it again; to see the evidence, run: effectd get " +
			"--run-id RUN --step ID"
	case isCollected(x):
		return "see what happened to the effect: effectd history EFFECT"
	case x.State == wire.StateRefused, x.Outcome == events.OutcomeNoEffect:
		return "the effect did not happen; if you still need it, submit it with a new --step and a valid task, run and operation"
	case x.State == wire.StateSettled:
		return "see the effect's outcome: effectd get EFFECT"
	}
	return "wait for the effect's outcome: effectd get EFFECT --wait terminal"
}

// printEffectHints prints the next-step hints for an effect after the effect has been displayed.
func (e *env) printEffectHints(x *wire.Effect) {
	if x.State == wire.StateUnknown && x.Acknowledged == nil {
		e.printUnknownEffectHint(x)
	}
	if next := attemptHint(x); next != "" {
		e.note("  → %s", next)
	}
	if next := admissionHint(x); next != "" && !e.json {
		e.note("  → %s", sanitize(next))
	}
	if !e.json && x.Outcome != events.OutcomeSucceeded && x.Evidence != nil && x.Evidence.Status != 0 {
		e.note("  → an operator can read the service's response, if it was stored: effectd response %s", x.EffectID)
	}
}
