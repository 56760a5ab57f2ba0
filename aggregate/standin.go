package aggregate

import (
	"iter"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file describes cohorts to reports and to the scheduler. The released API gives a stand-in the type of
// an effect, so no decision and no fold may use this file. They use [State.eachCohort], which has no stand-ins.

// A Cohort is one admitted effect, or several that differ only in their requests and times.
type Cohort struct {
	// Effect is the record of a single effect. For several, it is a stand-in that has no ID, payload or cost.
	// It has their producer, operation, task, credential and delay, and its times are no later than any of theirs.
	Effect  *Effect
	Count   int64
	MaxCost events.Amounts // the sum; it must not be modified

	key    string
	record *cohortRecord // nil for a single effect
}

// IsSingle reports whether c.Effect is a real record.
func (c Cohort) IsSingle() bool { return c.record == nil }

// Key identifies the cohort within its state; see [State.CohortKeys].
func (c Cohort) Key() string { return c.key }

// ExpiryRange returns two times between which all of the effects expire.
func (c Cohort) ExpiryRange() (first, last events.Instant) {
	if c.IsSingle() {
		return c.Effect.ExpiresAt(), c.Effect.ExpiresAt()
	}
	return c.record.Earliest.ExpiresAt, c.record.Latest.ExpiresAt
}

// CohortKeys returns the keys that the cohort of an admitted effect, or of a stand-in, can have.
func (s *State) CohortKeys(e *Effect) (single, shared string) {
	if s.EvictedBacklog() > 0 && s.isGrouped(e) {
		shared, _ = s.findCohort(traitsOf(e).id(), e.Admission.Position)
	}
	return string(e.ID), shared
}

// standIn returns [Cohort.Effect] for a record.
func (s *State) standIn(c *cohortRecord) *Effect {
	p := &events.Prepared{}
	p.Context.Tenant, p.Context.Principal, p.Context.Auth.UserID = c.Tenant, c.Principal, c.UserID
	p.Binding.Operation, p.Binding.OperationVersion, p.Binding.TaskID = c.Operation, c.Version, c.TaskID
	if op := s.Operation(c.Operation, c.Version); op != nil {
		p.Binding.OperationDigest = op.Contract.Digest
	}
	if c.DelayMS > 0 {
		p.Binding.Retry = &events.Retry{By: events.SystemActor, DelayMS: c.DelayMS}
	}
	return withBound(&Effect{Tenant: c.Tenant, Principal: c.Principal, State: wire.StateAdmitted, Prepared: p,
		Permit: &events.Permit{Authorization: events.Authorization{Kind: c.PermitKind}, CredentialSHA256: c.Credential}}, c.Earliest)
}

// withBound returns a stand-in that has the request of `like` and the times of a bound.
func withBound(like *Effect, b cohortBound) *Effect {
	return &Effect{Tenant: like.Tenant, Principal: like.Principal, State: like.State, Prepared: like.Prepared,
		Permit:     &events.Permit{Authorization: like.Permit.Authorization, CredentialSHA256: like.Permit.CredentialSHA256, ExpiresAt: b.ExpiresAt},
		Admission:  &Admission{Position: b.Admission, Receipt: events.Receipt{CommittedAt: b.AdmittedAt}},
		PreparedIn: b.Admission, Position: b.Admission, CreatedAt: b.CreatedAt, UpdatedAt: b.UpdatedAt, EarlierDelaysMS: b.EarlierDelaysMS}
}

// EachCohort calls f with all admitted effects, oldest first, until f returns false. It reads no evicted effect.
// Effects are single unless their cohort is at least partly evicted, so a small backlog has only single ones.
func (s *State) EachCohort(f func(Cohort) bool) {
	s.eachCohort(func(c cohort) bool {
		e := c.single
		if e == nil {
			e = s.standIn(c.record)
		}
		return f(Cohort{Effect: e, Count: c.count(), MaxCost: c.maxCost(), key: c.key, record: c.record})
	})
}

func (c Cohort) withoutStandIn() cohort {
	if c.IsSingle() {
		return singleCohort(c.Effect)
	}
	return cohort{key: c.key, record: c.record}
}

// Items is [State.BacklogItems] for a cohort of several effects.
func (s *State) Items(c Cohort) iter.Seq[BacklogItem] { return s.itemsOf(c.withoutStandIn()) }

// Members yields the records of a cohort's effects in the order of their admission. It ends early if one cannot
// be read; see [State.Unread].
func (s *State) Members(c Cohort) iter.Seq[*Effect] { return s.membersOf(c.withoutStandIn()) }

// FirstMember returns the record of a cohort's oldest effect, or c.Effect if it cannot be read.
func (s *State) FirstMember(c Cohort) *Effect {
	for e := range s.Members(c) {
		return e
	}
	return c.Effect
}

// A BacklogGroup is admitted effects that are sent in the same way, and whose records may be evicted. Their
// delays end in the order of their admission.
type BacklogGroup struct {
	ID string
	// Effect is a stand-in, like [Cohort.Effect].
	Effect *Effect
	// Last is no earlier than the admission of any of the effects.
	Last events.Position
}

// BacklogGroups returns the groups. Together with [State.EachUngrouped], they cover all admitted effects.
func (s *State) BacklogGroups() (all []BacklogGroup) {
	s.eachGroup(func(id string, first, last *cohortRecord) {
		all = append(all, BacklogGroup{ID: id, Effect: s.standIn(first), Last: last.Latest.Admission})
	})
	return all
}
