package aggregate

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The delay before a probe starts at firstProbeDelay, and doubles up to maxProbeDelay.
const (
	firstProbeDelay = 5 * time.Second
	maxProbeDelay   = 5 * time.Minute
)

// maxFailedResources limits [Hold.Resources], because the head is stored with every entry.
const maxFailedResources = 16

// A Hold is the state of an operation's `hold_after` setting. All tenants share it, as they share
// the service. Once enough sends in a row have failed, the hold is in force, and the ledger grants
// one claim at a time, the probe, after a growing delay.
//
// "In a row" refers to the order of the claims. When an outage begins, the sends from before it are
// still finishing, and their successes must not hide the failures of later sends.
type Hold struct {
	// Failed has the claim positions of the failed sends that no later send has cleared, in order.
	// Only the last `hold_after` of them are kept.
	Failed []events.Position `json:"failed"`
	// Credential is the fingerprint of the secrets of the last failed send, since log format 6.
	Credential events.Digest `json:"credential,omitzero"`
	// Resources has the resources of the latest failed sends, each once, since log format 6.
	Resources []string `json:"resources,omitempty"`
	// The other fields are zero unless the hold is in force.
	Since   events.Instant  `json:"since,omitzero"`
	ProbeAt events.Instant  `json:"probe_at,omitzero"` // earliest time of the next probe
	DelayMS int64           `json:"delay_ms,omitzero"` // the delay that ends at ProbeAt
	Probe   events.EffectID `json:"probe,omitzero"`    // the probe that awaits its result, if any
}

// InForce reports whether the operation's effects are being held.
func (h Hold) InForce() bool { return h.Since != 0 }

// ProbeTime returns the earliest time of a probe with the given resource. While only one resource has
// failed, nothing is known against the others, so their delay does not grow.
func (h Hold) ProbeTime(resource string) events.Instant {
	if len(h.Resources) == 1 && h.Resources[0] != resource {
		return h.ProbeAt.Add(firstProbeDelay - time.Duration(h.DelayMS)*time.Millisecond)
	}
	return h.ProbeAt
}

func (h *Hold) addResource(resource string) {
	others := slices.DeleteFunc(slices.Clone(h.Resources), func(r string) bool { return r == resource })
	h.Resources = append(others[max(0, len(others)+1-maxFailedResources):], resource)
}

// holdAfter returns the `hold_after` that applies to the effect, or 0.
func (s *State) holdAfter(e *Effect) int64 {
	if op := s.contract(&e.Prepared.Binding); op != nil {
		return s.PacingOf(op.Contract).HoldAfter
	}
	return 0
}

// HoldOf returns an operation's hold, which is in force only if enough sends have failed. It applies
// to the effects whose [Pacing] has a HoldAfter. The caller must not modify it.
func (s *State) HoldOf(name events.OperationName) Hold { return s.head.Holds[name] }

// IsHeld reports whether a hold is in force and applies to the effect.
func (s *State) IsHeld(e *Effect) bool {
	return s.HoldOf(e.Operation()).InForce() && s.holdAfter(e) > 0
}

// RejectedCredential explains a hold after a 401, and how to send its backlog. It returns "" for any
// other hold.
func (s *State) RejectedCredential(name events.OperationName) string {
	op := s.Operation(name, 0)
	if op == nil || !op.Contract.ShowsSecrets() || !s.HoldOf(name).InForce() || s.head.Failing[name].Status != 401 {
		return ""
	}
	cause := "the service responded with 401 to the credential in " + strings.Join(op.Contract.SentSecrets(), ", ")
	switch {
	case op.Contract.CredentialIdentity != "": // the permits stay valid
		return cause + "; after you replace it, effectd resume --operation " + string(name) + " sends the backlog"
	case s.Format() < 6:
		return cause
	}
	return cause + "; after you replace it, effectd retry --operation " + string(name) + " sends the backlog with the new one"
}

// holdRefusal refuses the claim of a held effect, unless the effect can be the next probe.
func (s *State) holdRefusal(e *Effect, at events.Instant) *wire.Error {
	h := s.HoldOf(e.Operation())
	isProbeDue := h.Probe == "" && at >= h.ProbeTime(e.Prepared.Binding.Resource)
	if !s.IsHeld(e) || isProbeDue {
		return nil
	}
	return wire.NewError(wire.Paused, "operation "+string(e.Operation())+" is held, because its latest sends failed (hold_after)")
}

// trackProbe records that the claim of a held effect is the hold's probe.
func (s *State) trackProbe(e *Effect) {
	if s.IsHeld(e) {
		h := s.HoldOf(e.Operation())
		h.Probe = e.ID
		s.head.setHold(e.Operation(), h)
	}
}

// trackHold updates the operation's hold with the first result of a send. `was` and `e` are the
// effect's records before and after the event.
func (s *State) trackHold(was, e *Effect, at events.Instant) {
	if was.State != wire.StateDispatched {
		return
	}
	name, claim := e.Operation(), was.Claim.Position
	h, isKnown := s.head.Holds[name]
	threshold := s.holdAfter(e)
	if !isKnown && threshold == 0 {
		return
	}
	if h.Probe == e.ID {
		h.Probe = ""
		h.delayProbe(at, min(2*time.Duration(h.DelayMS)*time.Millisecond, maxProbeDelay))
	}
	isUnknown := e.State == wire.StateUnknown
	hasFailed := e.isSettledAsRetryable()
	if isUnknown {
		hasFailed = !isNodeFault(e.Unknown.Reason)
	}
	if hasFailed && s.Format() >= 6 {
		h.addResource(e.Prepared.Binding.Resource)
	}
	switch {
	case isUnknown && isNodeFault(e.Unknown.Reason): // no information about the service
	case !isUnknown && !e.isSettledAsRetryable():
		h.clearBefore(claim)
	case !isUnknown && e.retriedBy() == events.SystemActor: // the step has been counted
	case threshold > 0:
		h.addFailure(claim, int(threshold), at)
		if s.Format() >= 6 {
			h.Credential = e.Claim.CredentialSHA256
		}
	}
	s.head.setHold(name, h)
}

func (h *Hold) delayProbe(from events.Instant, delay time.Duration) {
	h.DelayMS, h.ProbeAt = delay.Milliseconds(), from.Add(delay)
}

// countBefore returns the number of failed sends that were claimed before the given position.
func (h Hold) countBefore(claim events.Position) (n int) {
	for n < len(h.Failed) && h.Failed[n].Less(claim) {
		n++
	}
	return n
}

func (h *Hold) addFailure(claim events.Position, threshold int, at events.Instant) {
	failed := slices.Insert(slices.Clone(h.Failed), h.countBefore(claim), claim)
	h.Failed = failed[max(0, len(failed)-threshold):]
	if len(h.Failed) == threshold && !h.InForce() {
		h.Since = at
		h.delayProbe(at, firstProbeDelay)
	}
}

// clearBefore forgets the failed sends that were claimed before a send that did not fail. If there
// are any, the hold ends.
func (h *Hold) clearBefore(claim events.Position) {
	if n := h.countBefore(claim); n > 0 {
		*h = Hold{Failed: h.Failed[n:]}
	}
}

// setHold stores an operation's hold, or removes it if it has no failed sends.
func (h *Head) setHold(name events.OperationName, hold Hold) {
	if _, isKnown := h.Holds[name]; !isKnown && len(hold.Failed) == 0 {
		return
	}
	// The map is shared with other branches.
	holds := make(map[events.OperationName]Hold, len(h.Holds)+1)
	maps.Copy(holds, h.Holds)
	if holds[name] = hold; len(hold.Failed) == 0 {
		delete(holds, name)
	}
	h.Holds = holds
}
