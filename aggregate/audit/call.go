package audit

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks the keys, attempts and claims of calls ("Calls" in section 5 of the specification).

const (
	callRunPrefix = "once:"
	callRetention = 30 * 24 * time.Hour
)

// attemptName matches the causal IDs that are reserved for the later attempts of a key.
var attemptName = regexp.MustCompile(`#([2-9]|[1-9][0-9]|100)$`)

func (e *effectRecord) isCall() bool { return e.Prepared.Binding.Adapter.Kind == operation.KindCaller }

// checkCallRequest checks what the `prepared` event of a call shows by itself. It ignores other effects.
func (a *Audit) checkCallRequest(e *effectRecord) {
	if !e.isCall() {
		return
	}
	p, link := &e.Prepared, e.link()
	a.check(ruleContracts, string(p.Context.RunID) == callRunPrefix+string(p.Binding.Operation), ContractMismatch, "the call is not in its operation's run")
	a.check(ruleContracts, !attemptName.MatchString(string(link.FirstCausalID)) && len(wire.KeyOfStep(link.FirstCausalID)) <= wire.MaxKey,
		ContractMismatch, "the call's key is too long, or is the name of another key's attempt")
	a.check(ruleContracts, p.OnPermit == events.OnPermitHold, ContractMismatch, "an approval alone would admit the call")
	a.requireOfAttempt(p.Binding.Retry == nil || link.Replaces, "a later attempt of a call must be a replacement")
}

// isRunOfCalls reports whether a run that e begins is reserved for calls.
func (a *Audit) isRunOfCalls(e *effectRecord) bool {
	name, hasPrefix := strings.CutPrefix(string(e.Prepared.Context.RunID), callRunPrefix)
	return hasPrefix && slices.ContainsFunc(a.rules.versions[events.OperationName(name)], func(c *operation.Contract) bool {
		return c.Kind == operation.KindCaller
	})
}

// followCall gives the call e its delay and the used secrets of its step, and completes the link that e must have.
func (a *Audit) followCall(e, previous *effectRecord, want *events.Retry) {
	e.UsedNonces = previous.UsedNonces
	if previous.Claim != nil {
		e.UsedNonces = append(slices.Clip(e.UsedNonces), previous.Claim.NonceSHA256)
	}
	if want.Number < 3 {
		return
	}
	delay := min(time.Second<<min(want.Number-3, 20), 30*time.Minute)
	want.DelayMS = max(0, previous.LastEvent.Add(delay).Sub(a.now).Milliseconds())
	e.NotBefore = a.now.Add(time.Duration(want.DelayMS) * time.Millisecond)
}

// noteCallEvent records the time from which a call's retention and the next attempt's delay count.
func (a *Audit) noteCallEvent(e *effectRecord) {
	if e.isCall() {
		e.LastEvent = a.now
	}
}

func (a *Audit) checkCallClaim(e *effectRecord, d events.Dispatched) {
	a.check(ruleUnique, !slices.Contains(e.UsedNonces, d.NonceSHA256), DuplicateClaim, "the secret has already claimed an attempt of the step")
	if d.Process != nil {
		a.check(ruleContracts, events.ParseProcess(d.Process.String()) != nil, ClaimMismatch, "the call's process is malformed")
	}
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil {
		a.check(ruleContracts, d.DeadlineMS == c.Timeout.Milliseconds(), ClaimMismatch, "the call's deadline is not its contract's timeout")
	}
}

// keepIfReplaceable keeps the record of a collected call that has left its key to a next attempt.
func (a *Audit) keepIfReplaceable(e *effectRecord) {
	if !e.isCall() || e.Retried || e.KeyOverride == overrideUndone || a.endingObstacle(e) != "" {
		return
	}
	e.Collected, e.Prepared.Payload, e.Prepared.Exposed, e.fields = true, nil, nil, nil
	a.freeCalls.set(string(e.ID), e)
	a.freeCalls.markChanged(string(e.ID), e)
}

// collectedCallObstacle is [Audit.historyObstacle] for a collected call, which has only its own business key.
func (a *Audit) collectedCallObstacle(e *effectRecord) string {
	var approved []events.EffectID
	if e.Permit != nil && e.Permit.Authorization.Lifts != nil {
		approved = e.Permit.Authorization.Lifts.Holders
	}
	for id, h := range a.readKey(e, e.Prepared.Binding.BusinessKey).Holds {
		if id != e.ID && e.Since < a.holdEnd(h) && !slices.Contains(approved, id) {
			return "another effect may have performed its action"
		}
	}
	return ""
}
