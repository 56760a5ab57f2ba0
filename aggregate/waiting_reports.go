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

// A CohortConcern is a cohort of several effects, some of which may need attention.
type CohortConcern struct {
	Cohort Cohort
	// Concern is that of the cohort's stand-in, with the amounts of the whole cohort.
	Concern *Concern
	// IsUniform is set if every effect of the cohort needs attention, and for this cause.
	IsUniform bool
}

// EachOpenConcernByCohort is like [State.EachOpenConcern], but passes a cohort of several effects to `shared`
// instead of reading their records. waitOf is also called with stand-ins.
//
// The oldest effect of a group stands for the others in one question: whether a newer version can take it over.
func (s *State) EachOpenConcernByCohort(at events.Instant, waitOf func(*Effect) Wait, f func(*Concern), shared func(CohortConcern)) {
	visit := func(id events.EffectID, wait Wait) bool {
		if c := s.ConcernAt(id, wait, at); c != nil {
			f(c)
		}
		return true
	}
	oldest, heldReads := map[string]*Effect{}, 0
	visitAdmitted := func(c Cohort) bool {
		if c.IsSingle() {
			return visit(c.Effect.ID, waitOf(c.Effect))
		}
		like := c.Effect
		if group := groupKeyGroup(c.key); s.newerVersion(like) != nil {
			if oldest[group] == nil {
				oldest[group] = s.FirstMember(c)
			}
			like = oldest[group]
		}
		held, waitOfAll := s.membersWithHeldResource(c, waitOf(c.Effect)), waitOf
		isAllHeld := int64(len(held)) == c.Count
		if isAllHeld {
			like = s.FirstMember(c)
			waitOfAll = func(*Effect) Wait { return waitOf(like) }
		}
		if found := s.cohortConcern(c, like, waitOfAll, at); found.Concern != nil {
			found.IsUniform = found.IsUniform && len(held) == 0
			shared(found)
			return true
		}
		for _, id := range held[:min(len(held), maxHeldReads-heldReads)] {
			heldReads++
			visit(id, waitOf(s.Effect(id)))
		}
		return true
	}
	for _, state := range wire.States() {
		if state == wire.StateAdmitted {
			s.EachCohort(visitAdmitted)
		} else {
			s.Longest(state, func(e *Effect, _ events.Instant) bool { return visit(e.ID, Wait{}) })
		}
	}
	s.EachContradicted(func(e *Effect) bool { return visit(e.ID, Wait{}) })
	s.EachUnapplied(func(u *Unapplied) bool {
		e := s.Effect(u.EffectID)
		isVisited := e.holdsReservation() || e.OpenContradictions() > 0
		return isVisited || visit(u.EffectID, Wait{})
	})
}

// maxHeldReads is how many evicted effects of held resources one search picks from among other effects.
const maxHeldReads = 8192

// membersWithHeldResource returns those of a cohort's effects that do not share the wait of its stand-in.
func (s *State) membersWithHeldResource(c Cohort, standIn Wait) (ids []events.EffectID) {
	if standIn.HeldResources == nil {
		return nil
	}
	for item := range s.Items(c) {
		if standIn.HeldResources.Has(item.Resource) {
			ids = append(ids, item.EffectID)
		}
	}
	return ids
}

// cohortConcern judges a cohort by its two bounds. Every condition for attention that holds for an effect also
// holds for one with earlier times, so if the bounds agree, the effects between them agree too.
func (s *State) cohortConcern(c Cohort, like *Effect, waitOf func(*Effect) Wait, at events.Instant) CohortConcern {
	first, last := withBound(like, c.record.Earliest), withBound(like, c.record.Latest)
	firstWait, lastWait := waitOf(first), waitOf(last)
	early, late := s.concernOf(first, firstWait, at, at), s.concernOf(last, lastWait, at, at)
	found := CohortConcern{Cohort: c, Concern: early}
	switch {
	case early == nil && late == nil:
		return found
	case early == nil:
		found.Concern = late
	case late != nil:
		found.IsUniform = early.Cause == late.Cause && firstWait.HeldBy == lastWait.HeldBy
	}
	found.Concern.Step.Requested = c.MaxCost
	return found
}

// EachOpenConcern calls f for the concerns at the given time that [State.EndedConcern] leaves out. waitOf is
// called for an admitted effect just before its concern is passed to f. It reads the records of an evicted
// backlog, which [State.EachOpenConcernByCohort] avoids.
func (s *State) EachOpenConcern(at events.Instant, waitOf func(*Effect) Wait, f func(*Concern)) {
	s.EachOpenConcernByCohort(at, waitOf, f, func(shared CohortConcern) {
		for e := range s.Members(shared.Cohort) {
			if c := s.ConcernAt(e.ID, waitOf(e), at); c != nil {
				f(c)
			}
		}
	})
}
