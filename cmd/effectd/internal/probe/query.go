package probe

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const queryInterval = 2 * time.Second

func isSuccess(v operation.Verdict) bool { return v.Outcome == events.OutcomeSucceeded }

func isAbsent(f operation.Finding) bool {
	return f.Matched && (f.Verdict.NotFound || f.Verdict.NoRecord || f.Verdict.Outcome == events.OutcomeNoEffect)
}

// query runs the contract's query as the reconciler does after a lost response. It supplies the
// provider reference if the query needs one.
func (p *prober) query(in operation.Input, ref string) (f operation.Finding, byRef bool, err error) {
	if _, err := p.Contract.HTTPQuery(in); errors.Is(err, operation.ErrNameless) {
		in.ProviderRef, byRef = ref, true
	}
	f, err = p.Contract.RunQuery(in, func(call operation.Call) (operation.Response, error) { return p.Do(p.ctx, call) })
	return f, byRef, err
}

func explainInconclusiveQuery(f operation.Finding, err error) (Verdict, string) {
	if err != nil {
		return CannotBeTold, "the query got no response: " + err.Error()
	}
	return CannotBeTold, fmt.Sprintf("the query got status %d: %s", f.Response.Status, f.Verdict.NoMatch())
}

func (p *prober) checkQueryFindsEffect() (Verdict, string) {
	first := p.first()
	if !first.succeeded() {
		return p.explainFirstAttemptFailure()
	}
	r, sent := p.Contract.Reconcile, time.Now()
	for {
		age := time.Since(sent)
		in := first.in
		in.IsAboutJob = first.verdict.Means == events.MeansAccepted
		f, byRef, err := p.query(in, first.providerRef())
		v := f.Verdict
		p.found = err == nil && f.Matched && !isAbsent(f)
		isMissing := v.NotFound || v.NoRecord || isAbsent(f) && (v.ProviderRef == "" || f.Response.Status > 299)
		neverCounts := v.NotFound && !r.NotFoundIsConclusive || r.SettlingWindow == 0 || f.IsCached
		switch {
		case err != nil || !f.Matched:
			return explainInconclusiveQuery(f, err)
		case isMissing && !neverCounts && age >= r.SettlingWindow:
			return DoesNotHold, fmt.Sprintf("the request %s, but the query did not find the effect after the settling "+
				"window, so effectd would record it as %s", first, cmp.Or(v.Outcome, events.OutcomeNoEffect))
		case isMissing && age < p.Wait && wait.For(p.ctx, min(queryInterval, p.Wait-age)):
			continue
		case isMissing:
			return CannotBeTold, fmt.Sprintf("the query did not find the effect within %s, but according to the operation "+
				"file, the effect may still appear later; use a longer --wait", p.Wait)
		case v.ProviderRef != "" && first.providerRef() != "" && v.ProviderRef != first.providerRef():
			return DoesNotHold, fmt.Sprintf("the request %s, but the query returned reference %s (rule %s)", first, v.ProviderRef, v.Rule)
		case !isSuccess(v) && first.verdict.Means == events.MeansAccepted && v.Outcome != events.OutcomeNoEffect:
			return CannotBeTold, fmt.Sprintf("the request was accepted, but the query reported the outcome %s; try a payload "+
				"for which the job succeeds", v.Outcome)
		case !isSuccess(v):
			return DoesNotHold, fmt.Sprintf("the request %s, but the query reported the outcome %s (rule %s)", first, v.Outcome, v.Rule)
		case byRef:
			return Holds, fmt.Sprintf("%s found the effect by its provider_ref, but effectd would not know that reference if "+
				"the response were lost", v.Rule)
		}
		return Holds, fmt.Sprintf("%s found the effect", v.Rule)
	}
}

// checkQueryIgnoresOtherEffects queries for an idempotency key that was never sent, at a time when
// another effect with the same payload exists. If the query ignores the key, it wrongly matches
// that other effect.
func (p *prober) checkQueryIgnoresOtherEffects() (Verdict, string) {
	first := p.first()
	f, byRef, err := p.query(WithNewKey(p.Input), alterString(first.providerRef()))
	switch {
	case err == nil && f.Matched && !isAbsent(f):
		return DoesNotHold, fmt.Sprintf("the query reported the outcome %s (rule %s) for an effect that was never sent", f.Verdict.Outcome, f.Verdict.Rule)
	case !first.succeeded():
		return p.explainFirstAttemptFailure()
	case !p.found:
		return CannotBeTold, "inconclusive, because the query also failed to find an effect that was sent"
	case err == nil && isAbsent(f):
		return Holds, fmt.Sprintf("%s reports \"not found\" for an effect that was never sent", f.Verdict.Rule)
	case err == nil && byRef && f.Response.Status == 404:
		return Holds, "querying a nonexistent reference returned status 404, and no rule matched that response"
	}
	return explainInconclusiveQuery(f, err)
}
