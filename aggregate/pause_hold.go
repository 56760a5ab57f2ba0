package aggregate

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file begins and ends the hold of a failing service (`hold_after`), and times its probes.

// maxFailedResources limits [Hold.Resources], because the head is stored with every entry.
const maxFailedResources = 16

// A Hold is the state of `hold_after` for one version of an operation or, before log format 7, for all
// of them. All tenants share it, as they share the service. Once enough sends in a row have failed, the
// hold is in force, and the ledger grants one claim at a time, the probe, after a growing delay.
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
	// Status is that of the response to the last failed send, if any, since log format 7.
	Status int64 `json:"status,omitzero"`
	// Tried has the resources of the latest failed sends, each once, since log format 8.
	Tried []triedResource `json:"tried,omitempty"`
	// The other fields are zero unless the hold is in force.
	Since   events.Instant  `json:"since,omitzero"`
	ProbeAt events.Instant  `json:"probe_at,omitzero"` // earliest time of the next probe
	DelayMS int64           `json:"delay_ms,omitzero"` // the delay that ends at ProbeAt
	Probe   events.EffectID `json:"probe,omitzero"`    // the probe that awaits its result, if any
	// ThrottleDelayMS replaces DelayMS after a throttled send, since log format 8.
	ThrottleDelayMS int64 `json:"throttle_delay_ms,omitzero"`
	// Untried schedules the probes of the resources that are not in Tried, since log format 8.
	Untried probeSchedule `json:"untried,omitzero"`
}

// InForce reports whether effects are being held.
func (h Hold) InForce() bool { return h.Since != 0 }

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

// holdKey returns the key of a version's hold in [Head.Holds].
func (s *State) holdKey(name events.OperationName, version int64) events.OperationName {
	if s.Format() < formatWithVersionHolds {
		return name
	}
	return name + "@" + events.OperationName(strconv.FormatInt(version, 10))
}

func (s *State) holdKeyOf(e *Effect) events.OperationName {
	return s.holdKey(e.Operation(), e.Prepared.Binding.OperationVersion)
}

// HoldOfVersion returns the hold of an operation's version, which is in force only if enough sends have
// failed. It applies to the effects whose [Pacing] has a HoldAfter. The caller must not modify it.
func (s *State) HoldOfVersion(name events.OperationName, version int64) Hold {
	if len(s.head.Holds) == 0 { // the usual case needs no key
		return Hold{}
	}
	return s.head.Holds[s.holdKey(name, version)]
}

// HoldOf is [State.HoldOfVersion] for the operation's newest unretired version.
func (s *State) HoldOf(name events.OperationName) Hold {
	return s.HoldOfVersion(name, s.newestVersionNumber(name))
}

func (s *State) holdOn(e *Effect) Hold {
	return s.HoldOfVersion(e.Operation(), e.Prepared.Binding.OperationVersion)
}

// newestVersionNumber returns the operation's newest unretired version, or 0.
func (s *State) newestVersionNumber(name events.OperationName) int64 {
	if newest := s.Operation(name, 0); newest != nil {
		return newest.Contract.Version
	}
	return 0
}

// IsHeld reports whether a hold is in force and applies to the effect.
func (s *State) IsHeld(e *Effect) bool { return s.holdOn(e).InForce() && s.holdAfter(e) > 0 }

// isHeldBySameCredential reports whether the attempt e is held after a send with the secrets of the
// previous attempt's permit.
func (s *State) isHeldBySameCredential(e, previous *Effect) bool {
	return s.IsHeld(e) && s.holdOn(e).Credential == previous.Permit.CredentialSHA256
}

// hasOlderHold reports whether a version has a hold of its own in force, and a newer version exists.
func (s *State) hasOlderHold(name events.OperationName, version int64) bool {
	return s.Format() >= formatWithVersionHolds && s.HoldOfVersion(name, version).InForce() && version < s.newestVersionNumber(name)
}

// IsHeldInOlderVersion reports whether the effect is held, and its hold does not apply to a newer
// version that exists. A resume does not end such a hold.
func (s *State) IsHeldInOlderVersion(e *Effect) bool {
	return s.hasOlderHold(e.Operation(), e.Prepared.Binding.OperationVersion) && s.holdAfter(e) > 0
}

// holdRefusal refuses the claim of a held effect, unless the effect can be the next probe.
func (s *State) holdRefusal(e *Effect, isResourceTest bool, at events.Instant) *wire.Error {
	if !s.IsHeld(e) || s.holdOn(e).isProbeDue(e.Prepared.Binding.Resource, isResourceTest, at) {
		return nil
	}
	return wire.NewError(wire.Paused, "operation "+string(e.Operation())+" is held, because its latest sends failed (hold_after)")
}

// trackHold updates the effect's hold with the first result of a send. `was` and `e` are the
// effect's records before and after the event.
func (s *State) trackHold(was, e *Effect, at events.Instant) {
	if was.State != wire.StateDispatched {
		return
	}
	key, claim := s.holdKeyOf(e), was.Claim.Position
	h, isKnown := s.head.Holds[key]
	threshold := s.holdAfter(e)
	if !isKnown && threshold == 0 {
		return
	}
	h.endProbe(e.ID, at, s.Format() >= formatWithProbeSchedules && e.wasThrottled())
	isUnknown := e.State == wire.StateUnknown
	hasFailed := e.isSettledAsRetryable()
	if isUnknown {
		hasFailed = !isNodeFault(e.Unknown.Reason)
	}
	if hasFailed && s.Format() >= formatWithHoldResources {
		h.addResource(e.Prepared.Binding.Resource)
	}
	if hasFailed && s.Format() >= formatWithVersionHolds {
		h.Status = e.sendStatus()
	}
	if hasFailed && s.Format() >= formatWithProbeSchedules {
		h.addTried(e.Prepared.Binding.Resource, int(threshold))
	}
	switch {
	case isUnknown && isNodeFault(e.Unknown.Reason): // no information about the service
	case !isUnknown && !e.isSettledAsRetryable():
		h.clearBefore(claim)
	case !isUnknown && e.retriedBy() == events.SystemActor: // the step has been counted
	case was.Claim.ResourceTest && !h.InForce() && e.loggedReason() != events.ReasonNotSent: // the resource is known to fail
	case threshold > 0:
		s.addFailure(&h, e, at)
	}
	s.head.setHold(key, h)
}

// sendStatus returns the status of the response with which e has just been settled or become unknown, or 0.
func (e *Effect) sendStatus() int64 {
	switch {
	case e.Settled != nil:
		return e.Settled.Evidence.Status
	case e.Unknown.Evidence != nil:
		return e.Unknown.Evidence.Status
	}
	return 0
}

// canResumeHold reports whether a resume of the operation would let a held effect be claimed sooner.
func (s *State) canResumeHold(name events.OperationName, at events.Instant) bool {
	return slices.ContainsFunc(s.rules.versions[name], func(o *Operation) bool {
		h := s.HoldOfVersion(name, o.Contract.Version)
		if s.hasOlderHold(name, o.Contract.Version) {
			return at < max(h.ProbeAt, h.Untried.ProbeAt)
		}
		return h.InForce()
	})
}

// resumeHolds ends an operation's holds. An older version only gets its next probe at once, because the
// newer one may correct it, and its backlog would then be released to a service that still fails.
func (s *State) resumeHolds(name events.OperationName, at events.Instant) {
	for _, o := range s.rules.versions[name] {
		var h Hold
		version := o.Contract.Version
		if s.hasOlderHold(name, version) {
			h = s.HoldOfVersion(name, version)
			h.startDelays(at.Add(-firstProbeDelay), false, h.hasTwoSchedules())
			h.Credential = "" // further retries with new secrets need no resume
		}
		s.head.setHold(s.holdKey(name, version), h)
	}
}

// splitHolds is called at the upgrade to log format 7. A hold does not record which versions failed, so
// it continues for each version that has an effect to send or in flight, and for the newest.
func (s *State) splitHolds() {
	shared := s.head.Holds
	if len(shared) == 0 {
		return
	}
	split := map[events.OperationName]Hold{}
	inherit := func(name events.OperationName, version int64) {
		h := shared[name]
		h.Probe = ""
		split[s.holdKey(name, version)] = h
	}
	for name := range shared {
		if newest := s.Operation(name, 0); newest != nil {
			inherit(name, newest.Contract.Version)
		}
	}
	visit := func(t groupTraits) bool {
		if _, hasFailed := shared[t.Operation]; hasFailed {
			inherit(t.Operation, t.Version)
		}
		return true
	}
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateDispatched} {
		s.Longest(state, func(e *Effect, _ events.Instant) bool { return visit(traitsOf(e)) })
	}
	s.eachCohort(func(c cohort) bool { return visit(c.traits()) })
	for _, h := range shared {
		if probe := s.Effect(h.Probe); probe != nil {
			split[s.holdKeyOf(probe)] = h
		}
	}
	s.head.Holds = split
}

// countBefore returns the number of failed sends that were claimed before the given position.
func (h Hold) countBefore(claim events.Position) (n int) {
	for n < len(h.Failed) && h.Failed[n].Less(claim) {
		n++
	}
	return n
}

// addFailure counts the failed send of e, and begins the hold if that is enough.
func (s *State) addFailure(h *Hold, e *Effect, at events.Instant) {
	pacing, claim := s.PacingOf(s.contract(&e.Prepared.Binding).Contract), e.Claim.Position
	h.Failed = slices.Clone(h.Failed)
	if s.Format() >= formatWithProbeSchedules {
		own := &h.Tried[len(h.Tried)-1]
		earlier := own.Counted
		if earlier.Less(claim) {
			own.Counted = claim
		}
		if pacing.PerResource != nil { // only the resource's latest failure counts
			h.Failed, claim = slices.DeleteFunc(h.Failed, func(p events.Position) bool { return p == earlier }), own.Counted
		}
	}
	threshold := int(pacing.HoldAfter)
	failed := slices.Insert(h.Failed, h.countBefore(claim), claim)
	h.Failed = failed[max(0, len(failed)-threshold):]
	if len(h.Failed) == threshold && !h.InForce() {
		h.Since = at
		h.startDelays(at, s.Format() >= formatWithProbeSchedules && e.wasThrottled(), s.Format() >= formatWithProbeSchedules)
	}
	if s.Format() >= formatWithHoldCredential {
		h.Credential = e.Claim.CredentialSHA256
	}
}

// clearBefore forgets the failed sends that were claimed before a send that did not fail. If there
// are any, the hold ends.
func (h *Hold) clearBefore(claim events.Position) {
	if n := h.countBefore(claim); n > 0 {
		isCleared := func(r triedResource) bool { return r.Counted.Less(claim) }
		*h = Hold{Failed: h.Failed[n:], Tried: slices.DeleteFunc(slices.Clone(h.Tried), isCleared)}
	}
}

// setHold stores a hold under its [State.holdKey], or removes it if it has no failed sends.
func (h *Head) setHold(name events.OperationName, hold Hold) {
	if _, isKnown := h.Holds[name]; !isKnown && len(hold.Failed) == 0 {
		return
	}
	// The map is shared with other branches.
	holds := make(map[events.OperationName]Hold, len(h.Holds)+1)
	maps.Copy(holds, h.Holds)
	holds[name] = hold
	if len(hold.Failed) == 0 {
		delete(holds, name)
	}
	h.Holds = holds
}

// The next declarations time the probes of a hold. Since log format 8, the resources that have not
// failed have a schedule of their own, so that the probes of a broken resource do not prolong their
// wait.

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

// HoldDetail explains the hold of a held effect, and the way out. It returns "" if the effect only has
// to wait for its service.
func (s *State) HoldDetail(e *Effect) string {
	name, version := e.Operation(), e.Prepared.Binding.OperationVersion
	if !s.IsHeldInOlderVersion(e) {
		return s.RejectedCredential(name)
	}
	detail := fmt.Sprintf("version %d is held apart from the newer version %d, and effectd attention shows how to continue its effects",
		version, s.newestVersionNumber(name))
	if cause := s.describeRejection(s.Operation(name, version)); cause != "" {
		return cause + "; " + detail
	}
	return detail
}

// describeRejection names the secrets of a version that is held after a 401, and otherwise returns "".
func (s *State) describeRejection(op *Operation) string {
	if op == nil || !op.Contract.ShowsSecrets() {
		return ""
	}
	h := s.HoldOfVersion(op.Contract.Name, op.Contract.Version)
	status := h.Status
	if s.Format() < formatWithVersionHolds {
		status = s.head.Failing[op.Contract.Name].Status
	}
	if !h.InForce() || status != 401 {
		return ""
	}
	return "the service responded with 401 to the credential in " + strings.Join(op.Contract.SentSecrets(), ", ")
}

// RejectedCredential explains the hold of an operation's newest version after a 401, and how to send its
// backlog. It returns "" for any other hold.
func (s *State) RejectedCredential(name events.OperationName) string {
	op := s.Operation(name, 0)
	cause := s.describeRejection(op)
	switch {
	case cause == "":
		return ""
	case op.Contract.CredentialIdentity != "": // the permits stay valid
		return cause + "; after you replace it, effectd resume --operation " + string(name) + " sends the backlog"
	}
	return cause + "; after you replace it, effectd retry --operation " + string(name) + " --cause credential_changed sends the backlog with the new one"
}
