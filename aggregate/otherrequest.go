package aggregate

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file shows an approver the other requests for the work of a pending effect.

// replacedRequest describes the attempt that the request of the pending effect e has replaced, or nil.
func (s *State) replacedRequest(c Caller, e *Effect, at events.Instant) *wire.OtherRequest {
	if e.Prepared.Binding.Retry == nil {
		return nil
	}
	superseded := s.step(e.causalRecord()).superseded()
	if len(superseded) == 0 {
		return nil
	}
	id := superseded.latest().EffectID
	if other := s.Effect(id); other != nil {
		return s.otherRequest(c, e, other, at)
	}
	return &wire.OtherRequest{EffectID: id, Principal: e.Principal, Collected: true}
}

// waitingRequests describes the waiting rivals of the pending effect e.
func (s *State) waitingRequests(c Caller, e *Effect, at events.Instant) (all []wire.OtherRequest) {
	for _, r := range s.rivals(e, forApprover, at) {
		if r.kind == rivalWaiting {
			all = append(all, *s.otherRequest(c, e, s.Effect(r.EffectID), at))
		}
	}
	return all
}

func (s *State) otherRequest(c Caller, e, other *Effect, at events.Instant) *wire.OtherRequest {
	v := &wire.OtherRequest{EffectID: other.ID, Principal: other.Principal, Newer: e.PreparedIn.Less(other.PreparedIn),
		Changes: s.changedFields(e, other), MaxCost: other.Prepared.Binding.MaxCost}
	approver, _ := s.User(c.Actor())
	hasWaited := other.Permit == nil || other.Permit.Authorization.Kind == events.AuthorizationApproval
	wasShown := hasWaited && s.ballot(other, at).isEligible(approver)
	if wasShown || s.MaySee(c, other) {
		return v
	}
	v.Hidden, v.MaxCost = true, nil
	for i := range v.Changes {
		v.Changes[i].Other = nil
	}
	return v
}

func (s *State) changedFields(e, other *Effect) []wire.FieldChange {
	fields := func(x *Effect) map[string]any {
		return s.contract(&x.Prepared.Binding).Contract.ExposedOf(x.Prepared)
	}
	return compareFields(fields(e), fields(other))
}

// describeEarlierChanges names the fields that earlier replacements have changed, so that a second
// replacement cannot hide them from the approver. It returns "" if there are none.
func (s *State) describeEarlierChanges(e *Effect, last *wire.OtherRequest) string {
	if last == nil {
		return ""
	}
	all := slices.Clone(last.Changes)
	for earlier := s.previousAttempt(e); earlier != nil; earlier = s.previousAttempt(earlier) {
		for _, change := range s.changedFields(e, earlier) {
			if !slices.ContainsFunc(all, func(c wire.FieldChange) bool { return c.Field == change.Field }) {
				all = append(all, change)
			}
		}
	}
	if len(all) == len(last.Changes) {
		return ""
	}
	return "an earlier attempt also differed in " + listChangedFields(all[len(last.Changes):])
}

// compareFields returns the fields that differ, ordered by name.
func compareFields(fields, others map[string]any) (changes []wire.FieldChange) {
	encode := func(from map[string]any, name string) events.Raw {
		if value, isSet := from[name]; isSet {
			return events.CanonicalOf(&value)
		}
		return nil
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(fields)), maps.Keys(others))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if value, other := encode(fields, name), encode(others, name); !bytes.Equal(value, other) {
			changes = append(changes, wire.FieldChange{Field: name, Value: value, Other: other})
		}
	}
	return changes
}

func listChangedFields(changes []wire.FieldChange) string {
	names := make([]string, len(changes))
	for i, change := range changes {
		names[i] = change.Field
	}
	return strings.Join(names, ", ")
}

// describeOtherRequests returns a reason for the replaced attempt and for each waiting rival, or "".
func describeOtherRequests(p *wire.Pending) string {
	describe := func(x *wire.OtherRequest) string {
		if len(x.Changes) == 0 {
			return "effect " + string(x.EffectID)
		}
		return "effect " + string(x.EffectID) + ", which differs in " + listChangedFields(x.Changes)
	}
	var reasons []string
	if p.Replaces != nil {
		reasons = append(reasons, "this request replaces "+describe(p.Replaces))
	}
	for i := range p.Rivals {
		age := "an older"
		if p.Rivals[i].Newer {
			age = "a newer"
		}
		reasons = append(reasons, age+" request with the same business key is also waiting: "+describe(&p.Rivals[i]))
	}
	return strings.Join(reasons, "; ")
}
