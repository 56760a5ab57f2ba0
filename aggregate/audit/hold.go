package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// holdState is the audit's record of `hold_after` for one version, or for one operation before format 7.
type holdState struct {
	// Failures has the claim positions of the latest sends that failed in a row, oldest first.
	Failures []events.Position `json:"failures"`
	// WaitSeconds must pass after From before the next claim. It is 0 unless the operation is held.
	WaitSeconds int64           `json:"wait_seconds,omitzero"`
	From        events.Instant  `json:"from,omitzero"`
	Probe       events.EffectID `json:"probe,omitzero"` // claimed during the hold, and without a result
	// Resources has the first two resources that have failed since failures were last cleared.
	Resources []string `json:"resources,omitempty"`

	// The other fields are used from format 8. ThrottleSeconds replaces WaitSeconds unless it is 0.
	ThrottleSeconds int64 `json:"throttle_seconds,omitzero"`
	// Tried has the resources that failed last, oldest first, and Untried times the probes of all others.
	Tried   []triedResource `json:"tried,omitempty"`
	Untried untriedProbes   `json:"untried,omitzero"`
}

type triedResource struct {
	Name    string          `json:"name"`
	Counted events.Position `json:"counted,omitzero"` // its latest claim that counted as a failure
}

// untriedProbes has fields like those of [holdState]. It is zero for a hold that began before format 8.
type untriedProbes struct {
	WaitSeconds     int64           `json:"wait_seconds"`
	ThrottleSeconds int64           `json:"throttle_seconds,omitzero"`
	From            events.Instant  `json:"from"`
	Probe           events.EffectID `json:"probe,omitzero"`
}

// findTried returns the record of e's resource, and its index, which is -1 if the record is new.
func (h *holdState) findTried(e *effectRecord) (triedResource, int) {
	name := operation.NormalizeKey(e.Prepared.Binding.Resource)
	for i, r := range h.Tried {
		if r.Name == name {
			return r, i
		}
	}
	return triedResource{Name: name}, -1
}

// noteTried records a failure of e's resource, and returns its record.
func (h *holdState) noteTried(e *effectRecord, most int) *triedResource {
	r, i := h.findTried(e)
	h.Tried = slices.Concat(h.Tried[:max(i, 0)], h.Tried[i+1:], []triedResource{r})
	h.Tried = h.Tried[max(0, len(h.Tried)-most):]
	return &h.Tried[len(h.Tried)-1]
}

// endProbe applies the result of a send to the delays, if the send was a probe.
func (h *holdState) endProbe(id events.EffectID, now events.Instant, isThrottled bool) {
	next := func(wait, throttle int64) (int64, int64) {
		if isThrottled {
			return wait, min(cmp.Or(2*throttle, 5), 300)
		}
		return min(2*wait, 300), 0
	}
	if id == h.Probe || id == h.Untried.Probe {
		h.From = now
		h.WaitSeconds, h.ThrottleSeconds = next(h.WaitSeconds, h.ThrottleSeconds)
	}
	if id == h.Probe {
		h.Probe = ""
	}
	if u := &h.Untried; id == u.Probe {
		u.Probe, u.From = "", now
		u.WaitSeconds, u.ThrottleSeconds = next(u.WaitSeconds, u.ThrottleSeconds)
	}
}

// holdName returns the key of a version's hold.
func (a *Audit) holdName(o events.OperationName, version int64) string {
	if a.head.Format < 7 {
		return string(o)
	}
	return fmt.Sprint(o, " ", version)
}

func (a *Audit) holdNameOf(e *effectRecord) string {
	return a.holdName(e.Prepared.Binding.Operation, e.Prepared.Binding.OperationVersion)
}

// resumeHolds applies a resume to an operation's holds, and reports whether any was in force.
func (a *Audit) resumeHolds(o events.OperationName) (wasHeld bool) {
	newest := a.rules.newestContract(o)
	for _, v := range a.rules.versions[o] {
		name := a.holdName(o, v.Version)
		h := a.head.Holds[name]
		isHeld, isOlder := h.WaitSeconds > 0, newest != nil && v.Version < newest.Version
		wasHeld = wasHeld || isHeld
		if a.head.Format >= 7 && isHeld && isOlder {
			h.From, h.WaitSeconds, h.ThrottleSeconds = a.now.Add(-5*time.Second), 5, 0
			if h.Untried.WaitSeconds > 0 {
				h.Untried = untriedProbes{WaitSeconds: 5, From: h.From, Probe: h.Untried.Probe}
			}
			a.head.Holds[name] = h
		} else {
			delete(a.head.Holds, name)
		}
	}
	return wasHeld
}

// splitHolds gives the newest version, and each version with an effect that has no result yet, a copy of
// its operation's hold. The log must have just been upgraded to format 7.
func (a *Audit) splitHolds() {
	old := a.head.Holds
	a.head.Holds = map[string]holdState{}
	for o, h := range old {
		h.Probe = ""
		if newest := a.rules.newestContract(events.OperationName(o)); newest != nil {
			a.head.Holds[a.holdName(newest.Name, newest.Version)] = h
		}
	}
	a.eachOpenEffect(func(e *effectRecord) {
		h, hasFailed := old[string(e.Prepared.Binding.Operation)]
		if !hasFailed || e.Stage > stageDispatched {
			return
		}
		name := a.holdNameOf(e)
		if h.Probe != e.ID {
			h.Probe = a.head.Holds[name].Probe
		}
		a.head.Holds[name] = h
	})
}

// holdThreshold returns the `hold_after` of the operation's newest unretired version or, if that
// version has none, of the effect's own version.
func (r *rules) holdThreshold(e *effectRecord) int {
	own := r.lookupContract(&e.Prepared.Binding)
	if own == nil {
		return 0
	}
	if newest := r.newestContract(own.Name); newest != nil && newest.HoldAfter > 0 {
		return int(newest.HoldAfter)
	}
	return int(own.HoldAfter)
}

// pacesResources reports whether the effect's version, or the newest unretired one, has `per_resource`.
func (r *rules) pacesResources(e *effectRecord) bool {
	own, newest := r.lookupContract(&e.Prepared.Binding), r.newestContract(e.Prepared.Binding.Operation)
	return own != nil && own.PerResource != nil || newest != nil && newest.PerResource != nil
}

// checkClaimDuringHold checks that a held effect was claimed only as a probe that was due.
func (a *Audit) checkClaimDuringHold(e *effectRecord, isResourceTest bool) {
	if isResourceTest {
		a.check(ruleContracts, a.head.Format >= 8, ClaimMismatch, "\"resource_test\" requires log format 8")
	}
	name := a.holdNameOf(e)
	h := a.head.Holds[name]
	if h.WaitSeconds == 0 || a.rules.holdThreshold(e) == 0 {
		return
	}
	from, seconds, probe := h.From, cmp.Or(h.ThrottleSeconds, h.WaitSeconds), &h.Probe
	_, i := h.findTried(e)
	switch u := &h.Untried; {
	case isResourceTest:
	case u.WaitSeconds > 0 && i < 0:
		from, seconds, probe = u.From, cmp.Or(u.ThrottleSeconds, u.WaitSeconds), &u.Probe
	case u.WaitSeconds == 0 && len(h.Resources) == 1 && h.Resources[0] != e.Prepared.Binding.Resource:
		seconds = 5
	}
	isDue := *probe == "" && h.Untried.Probe == "" && a.now.Sub(from) >= time.Duration(seconds)*time.Second
	a.check(ruleAuthority, isDue, PauseIgnored, "the effect was claimed while its operation was held by \"hold_after\", and no probe was due")
	*probe = e.ID
	a.head.Holds[name] = h
}

// countHeldSendResult applies the first result of a send to its hold. It must be called
// before the effect advances to its next stage.
func (a *Audit) countHeldSendResult(ev *events.Event, e *effectRecord) {
	isResult := ev.Type == events.TypeSettled || ev.Type == events.TypeUnknown
	if e.Stage != stageDispatched || !isResult {
		return
	}
	name, threshold := a.holdNameOf(e), a.rules.holdThreshold(e)
	h := a.head.Holds[name]
	settled, _ := ev.Data.(events.Settled)
	h.endProbe(e.ID, a.now, a.isThrottled(settled))
	hasFailed, concernsService := judgeSend(ev.Data)
	resource, tried := e.Prepared.Binding.Resource, &triedResource{}
	if a.head.Format >= 6 && hasFailed && concernsService && len(h.Resources) < 2 && !slices.Contains(h.Resources, resource) {
		h.Resources = append(slices.Clip(h.Resources), resource)
	}
	if a.head.Format >= 8 && hasFailed && concernsService {
		tried = h.noteTried(e, threshold+32)
	}
	isEarlier := func(p events.Position) bool { return p.Less(e.ClaimedIn) }
	isResourceTest := e.Claim != nil && e.Claim.ResourceTest
	switch {
	case !concernsService:
	case !hasFailed && slices.ContainsFunc(h.Failures, isEarlier):
		h = holdState{Failures: slices.DeleteFunc(slices.Clone(h.Failures), isEarlier),
			Tried: slices.DeleteFunc(slices.Clone(h.Tried), func(r triedResource) bool { return isEarlier(r.Counted) })}
	case ev.Type == events.TypeSettled && e.isLedgerRetry(): // the step has been counted
	case isResourceTest && h.WaitSeconds == 0 && settled.Reason != events.ReasonNotSent:
	case hasFailed && threshold > 0:
		h.countFailure(e.ClaimedIn, tried, a.rules.pacesResources(e))
		if surplus := len(h.Failures) - threshold; surplus >= 0 {
			h.Failures = h.Failures[surplus:]
			a.beginHold(&h, settled)
		}
	}
	if len(h.Failures) == 0 {
		delete(a.head.Holds, name)
		return
	}
	if a.head.Holds == nil {
		a.head.Holds = map[string]holdState{}
	}
	a.head.Holds[name] = h
}

// countFailure adds a failed claim of the resource r. If a resource counts once, only its latest claim remains.
func (h *holdState) countFailure(claim events.Position, r *triedResource, countsOnce bool) {
	previous := r.Counted
	if previous.Less(claim) {
		r.Counted = claim
	} else if countsOnce {
		claim = previous
	}
	var earlier, later []events.Position
	for _, p := range h.Failures {
		switch {
		case countsOnce && p == previous:
		case p.Less(claim):
			earlier = append(earlier, p)
		default:
			later = append(later, p)
		}
	}
	h.Failures = slices.Concat(earlier, []events.Position{claim}, later)
}

// beginHold puts a hold in force, unless it is. `last` is zero if the last failure is an unknown outcome.
func (a *Audit) beginHold(h *holdState, last events.Settled) {
	if h.WaitSeconds > 0 {
		return
	}
	h.From, h.WaitSeconds = a.now, 5
	if a.isThrottled(last) {
		h.ThrottleSeconds = 5
	}
	if a.head.Format >= 8 {
		h.Untried = untriedProbes{WaitSeconds: 5, ThrottleSeconds: h.ThrottleSeconds, From: a.now}
	}
}

func (a *Audit) isThrottled(d events.Settled) bool {
	if a.head.Format < 8 || !d.Retry || d.Evidence.Status >= 500 {
		return false
	}
	return d.Evidence.Status == 429 || d.RetryAfterMS > 0
}

// judgeSend reports whether the result of a send counts as a failure, and whether it gives any
// information about the service.
func judgeSend(result events.Data) (hasFailed, concernsService bool) {
	switch d := result.(type) {
	case events.Unknown:
		return true, !slices.Contains([]events.Reason{events.ReasonDispatcherLost, events.ReasonShutdown, events.ReasonHistoryMissing}, d.Reason)
	case events.Settled:
		isUnsent := d.Reason == events.ReasonNotSent || d.Reason == events.ReasonUnsendable
		isRetryable := d.Retry || isUnsent || d.Reason == events.ReasonReported
		return d.Outcome == events.OutcomeNoEffect && isRetryable, true
	default:
		return false, false
	}
}
