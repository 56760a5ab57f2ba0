package aggregate

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file times the probes of a hold. Since log format 8, the resources that have not failed have a schedule
// of their own, so that the probes of a broken resource do not prolong their wait.

// The delay before a probe starts at firstProbeDelay, and doubles up to maxProbeDelay.
const (
	firstProbeDelay = 5 * time.Second
	maxProbeDelay   = 5 * time.Minute
)

// extraTriedResources is how many resources [Hold.Tried] has beyond `hold_after`.
const extraTriedResources = 32

// A probeSchedule has the same fields as a [Hold] has for its other probes.
type probeSchedule struct {
	ProbeAt         events.Instant  `json:"probe_at"`
	DelayMS         int64           `json:"delay_ms"`
	ThrottleDelayMS int64           `json:"throttle_delay_ms,omitzero"`
	Probe           events.EffectID `json:"probe,omitzero"`
}

// postpone follows a probe that has not ended the hold. Throttled probes in a row have a delay of their own,
// and leave that of the outage as it is, because a proxy can throttle in front of a service that is down.
func (p *probeSchedule) postpone(at events.Instant, isThrottled bool) {
	ms := &p.ThrottleDelayMS
	if !isThrottled {
		ms, p.ThrottleDelayMS = &p.DelayMS, 0
	}
	delay := min(max(2*time.Duration(*ms)*time.Millisecond, firstProbeDelay), maxProbeDelay)
	*ms, p.ProbeAt = delay.Milliseconds(), at.Add(delay)
}

// A triedResource is a resource whose send has failed.
type triedResource struct {
	Digest  string          `json:"digest"`
	Counted events.Position `json:"counted,omitzero"` // its latest claim that was added to [Hold.Failed]
}

// digestResource returns a short name for a resource, because the head is stored with every entry.
func digestResource(resource string) string {
	sum := sha256.Sum256([]byte(operation.NormalizeKey(resource)))
	return base64.RawStdEncoding.EncodeToString(sum[:15])
}

func (h Hold) indexTried(resource string) int {
	digest := digestResource(resource)
	return slices.IndexFunc(h.Tried, func(r triedResource) bool { return r.Digest == digest })
}

// addTried makes a resource the last of h.Tried, which becomes a private copy.
func (h *Hold) addTried(resource string, threshold int) {
	latest, others := triedResource{Digest: digestResource(resource)}, slices.Clone(h.Tried)
	if i := h.indexTried(resource); i >= 0 {
		latest, others = h.Tried[i], slices.Delete(others, i, i+1)
	}
	h.Tried = append(others[max(0, len(others)+1-threshold-extraTriedResources):], latest)
}

// hasTwoSchedules reports whether the hold is in force, and began in log format 8 or later.
func (h Hold) hasTwoSchedules() bool { return h.Untried.ProbeAt != 0 }

// IsUntried reports whether a probe with the given resource follows the schedule in h.Untried, unless it is
// the test of a held resource.
func (h Hold) IsUntried(resource string) bool {
	return h.hasTwoSchedules() && h.indexTried(resource) < 0
}

// ProbeTime returns the earliest time of a probe with the given resource.
func (h Hold) ProbeTime(resource string) events.Instant {
	switch {
	case h.IsUntried(resource):
		return h.Untried.ProbeAt
	case !h.hasTwoSchedules() && len(h.Resources) == 1 && h.Resources[0] != resource: // nothing is known against it
		return h.ProbeAt.Add(firstProbeDelay - time.Duration(cmp.Or(h.ThrottleDelayMS, h.DelayMS))*time.Millisecond)
	}
	return h.ProbeAt
}

// isProbeDue reports whether a claim can be the next probe. That of an untried resource does not wait for the
// result of another kind of probe, which may hang.
func (h Hold) isProbeDue(resource string, isResourceTest bool, at events.Instant) bool {
	switch {
	case h.Untried.Probe != "":
		return false
	case isResourceTest:
		return h.Probe == "" && at >= h.ProbeAt
	case h.IsUntried(resource):
		return at >= h.Untried.ProbeAt
	}
	return h.Probe == "" && at >= h.ProbeTime(resource)
}

// trackProbe records that the claim of a held effect is a probe.
func (s *State) trackProbe(e *Effect) {
	if !s.IsHeld(e) {
		return
	}
	h := s.holdOn(e)
	if !e.Claim.ResourceTest && h.IsUntried(e.Prepared.Binding.Resource) {
		h.Untried.Probe = e.ID
	} else {
		h.Probe = e.ID
	}
	s.head.setHold(s.holdKeyOf(e), h)
}

// endProbe schedules the next probe, if the effect with the given ID was one.
func (h *Hold) endProbe(id events.EffectID, at events.Instant, isThrottled bool) {
	switch id {
	case h.Untried.Probe:
		h.Untried.Probe = ""
		h.Untried.postpone(at, isThrottled)
	case h.Probe:
		h.Probe = ""
	default:
		return
	}
	next := probeSchedule{DelayMS: h.DelayMS, ThrottleDelayMS: h.ThrottleDelayMS}
	next.postpone(at, isThrottled)
	h.ProbeAt, h.DelayMS, h.ThrottleDelayMS = next.ProbeAt, next.DelayMS, next.ThrottleDelayMS
}

// startDelays gives the probes their first delay.
func (h *Hold) startDelays(from events.Instant, isThrottled, hasTwoSchedules bool) {
	h.ProbeAt, h.DelayMS, h.ThrottleDelayMS = from.Add(firstProbeDelay), firstProbeDelay.Milliseconds(), 0
	if isThrottled {
		h.ThrottleDelayMS = h.DelayMS
	}
	if hasTwoSchedules {
		h.Untried = probeSchedule{h.ProbeAt, h.DelayMS, h.ThrottleDelayMS, h.Untried.Probe}
	}
}

// IsThrottled reports whether the service has only asked for a later try, and so has shown that it is up.
func (r Result) IsThrottled() bool {
	asksForDelay := r.RetryAfterMS > 0 && r.Evidence.Status < 500
	return r.Retry && (r.Evidence.Status == 429 || asksForDelay)
}

func (e *Effect) wasThrottled() bool {
	d := e.Settled
	return d != nil && Result{Retry: d.Retry, RetryAfterMS: d.RetryAfterMS, Evidence: d.Evidence}.IsThrottled()
}
