package audit

import (
	"fmt"
	"slices"
	"time"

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
			h.From, h.WaitSeconds = a.now.Add(-5*time.Second), 5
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

// checkClaimDuringHold checks that a held effect was claimed only as the one probe that was due.
func (a *Audit) checkClaimDuringHold(e *effectRecord) {
	name := a.holdNameOf(e)
	h := a.head.Holds[name]
	if h.WaitSeconds == 0 || a.rules.holdThreshold(e) == 0 {
		return
	}
	seconds := h.WaitSeconds
	if len(h.Resources) == 1 && h.Resources[0] != e.Prepared.Binding.Resource {
		seconds = 5
	}
	isDue := h.Probe == "" && a.now.Sub(h.From) >= time.Duration(seconds)*time.Second
	a.check(ruleAuthority, isDue, PauseIgnored, "the effect was claimed while its operation was held by \"hold_after\", and no probe was due")
	h.Probe = e.ID
	a.head.Holds[name] = h
}

// countHeldSendResult applies the first result of a send to its hold. It must be called
// before the effect advances to its next stage.
func (a *Audit) countHeldSendResult(ev *events.Event, e *effectRecord) {
	isResult := ev.Type == events.TypeSettled || ev.Type == events.TypeUnknown
	if e.Stage != stageDispatched || !isResult {
		return
	}
	name := a.holdNameOf(e)
	h := a.head.Holds[name]
	if h.Probe == e.ID {
		h.Probe, h.From, h.WaitSeconds = "", a.now, min(2*h.WaitSeconds, 300)
	}
	isEarlier := func(p events.Position) bool { return p.Less(e.ClaimedIn) }
	later := slices.DeleteFunc(slices.Clone(h.Failures), isEarlier)
	earlier := h.Failures[:len(h.Failures)-len(later)]
	hasFailed, concernsService := judgeSend(ev.Data)
	resource := e.Prepared.Binding.Resource
	if a.head.Format >= 6 && hasFailed && concernsService && len(h.Resources) < 2 && !slices.Contains(h.Resources, resource) {
		h.Resources = append(slices.Clip(h.Resources), resource)
	}
	switch threshold := a.rules.holdThreshold(e); {
	case !concernsService:
	case !hasFailed && len(earlier) > 0:
		h = holdState{Failures: later}
	case ev.Type == events.TypeSettled && e.isLedgerRetry(): // the step has been counted
	case hasFailed && threshold > 0:
		h.Failures = slices.Concat(earlier, []events.Position{e.ClaimedIn}, later)
		if surplus := len(h.Failures) - threshold; surplus >= 0 {
			h.Failures = h.Failures[surplus:]
			if h.WaitSeconds == 0 {
				h.From, h.WaitSeconds = a.now, 5
			}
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
