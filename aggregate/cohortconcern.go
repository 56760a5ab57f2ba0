package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
