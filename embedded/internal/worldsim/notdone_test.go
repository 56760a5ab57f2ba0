package worldsim

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// This file checks that somebody is told about the work that was not done (invariant X10).

// A listing is an operator's request for the steps that are not done, with the reply that the world
// expects. The request is made after the run, because the projection's store cannot run on fake
// time.
type listing struct {
	entries int // the length of the log
	at      time.Time
	by      *person
	steps   map[events.EffectID]expectation // for the latest attempt of every step
	// unaccounted holds the invoices that only the list can report.
	unaccounted []*invoice
}

type expectation struct{ isListed, isDropped answer }

// An answer is open where it depends on the exact time for which another effect held a business
// key, or on whether a retry would be allowed.
type answer int

const (
	no answer = iota
	yes
	open
)

func (a answer) allows(got bool) bool { return a == open || got == (a == yes) }

// listNotDone records the list that an operator should get now.
func (w *world) listNotDone() {
	w.mustCommand(aggregate.Sweep{Limit: len(w.effects) + 1, Recheck: true})
	w.tell("an operator lists the steps that are not done")
	l := &listing{entries: w.observed, at: w.now(), by: w.operator(), steps: map[events.EffectID]expectation{}}
	for _, s := range filter(w.steps, (*step).isAccepted) {
		e := s.latest()
		w.checkAdvice(s, w.advice(e))
		l.steps[e.id] = expectation{w.isNotDone(e), w.isDropped(e)}
	}
	w.listings = append(w.listings, l)
}

// isNotDone applies the manual's definition to the latest attempt of a step.
func (w *world) isNotDone(e *effect) answer {
	switch {
	case !e.isProvablyUndone(), e.step.booked() > 0, w.mayHaveBeenRepeated(e), e.isForgotten:
		return no
	case e.isRefused(), e.reason == events.ReasonDuplicate, w.advice(e) == wire.AdviceAskOperator:
		return no
	case w.isCalledOff(e) && slices.ContainsFunc(e.step.attempts, func(a *effect) bool { return a.isRevised }):
		return open // a revision may have ended the step before that
	case w.isCalledOff(e):
		return no
	}
	return w.isResponsible(e)
}

// isProvablyUndone reports whether the attempt has ended, and the log shows that nothing came of
// it.
func (e *effect) isProvablyUndone() bool {
	switch e.outcome {
	case events.OutcomeNoEffect:
		return true
	case events.OutcomeFailed:
		return e.booked == 0
	case "":
		return e.reason != "" // refused
	}
	return e.released != 0
}

// mayHaveBeenRepeated reports whether a gap in the history may contain a retry or a repayment of e.
func (w *world) mayHaveBeenRepeated(e *effect) bool {
	return e.prepared < w.rules.gapDeclared && w.isCollected(e) // before that, the advice reports it
}

// isRefused reports whether a person or the policy has decided against an attempt.
func (e *effect) isRefused() bool {
	return e.step.isStopped || e.step.wasSentElsewhere() || slices.Contains([]events.Reason{events.ReasonPolicyDenied, events.ReasonTaskClosed, events.ReasonRunCancelled}, e.reason)
}

// isCalledOff reports whether somebody has ended the task or run of a request that was still good.
func (w *world) isCalledOff(e *effect) bool {
	s := e.step
	hasEnded := e.hasLostTask() || s.task.hasBeenClosed() || w.endedRuns[*s.request.RunID] == events.RunOutcomeCancelled
	return e.isInterrupted && hasEnded
}

// isResponsible reports whether e's step is still the one that has to pay the invoice, because it
// duplicates no earlier effect and no later effect has taken its key.
func (w *world) isResponsible(e *effect) answer {
	result := yes
	if slices.ContainsFunc(w.steps, func(s *step) bool { return s.isReported && s.invoice == e.step.invoice }) {
		result = open // a repeat of that step reveals the invoice as paid
	}
	if slices.ContainsFunc(w.effects, func(other *effect) bool { return other.mayHaveAdoptedKey && other.step.invoice == e.step.invoice }) {
		result = open
	}
	for _, other := range w.rivalsOf(e) {
		isPaidForGood := other.outcome == events.OutcomeSucceeded && other.released == 0 && w.traits.contract.within == 0
		switch {
		case !e.hasKey: // the owner has declared `unique` in another version
			result = open
		case isPaidForGood, other.supersedes(e):
			return no
		case other.isRevised, other.hasUnapplied, other.ended == 0, other.ended > e.prepared, !other.isProvablyUndone():
			result = open
		}
	}
	return result
}

// rivalsOf returns the effects of other steps that have had the business key of e's invoice.
func (w *world) rivalsOf(e *effect) []*effect {
	return filter(w.effects, func(other *effect) bool {
		return other.keyTaken != 0 && other.step != e.step && other.step.invoice == e.step.invoice
	})
}

// supersedes reports whether e took the business key after a rival had been requested or admitted.
func (e *effect) supersedes(rival *effect) bool {
	return e.keyTaken > max(rival.prepared, rival.keyTaken)
}

// isDropped reports whether a step that is not done also counts as dropped.
func (w *world) isDropped(e *effect) answer {
	switch {
	case e.reason == events.ReasonExpired:
		return yes
	case !e.isInterrupted, w.now().Sub(e.endedAt) < time.Minute:
		return no
	case w.advice(e) == wire.AdviceRetry && !e.isRevised:
		return yes
	}
	return open
}

// listUnaccounted records which invoices must be listed, now that the faults have stopped.
func (w *world) listUnaccounted() {
	w.listNotDone()
	l := w.listings[len(w.listings)-1]
	for _, inv := range w.invoices {
		steps := filter(w.steps, func(s *step) bool { return s.invoice == inv && s.isAccepted() })
		if len(steps) > 0 && !slices.ContainsFunc(steps, w.isAccountedFor) {
			l.unaccounted = append(l.unaccounted, inv)
		}
	}
}

// isAccountedFor reports whether a step is paid, was refused by a person or a rule, or waits for a
// person.
func (w *world) isAccountedFor(s *step) bool {
	e := s.latest()
	isBelievedPaid := e.outcome == events.OutcomeSucceeded && e.released == 0 // the ledger has not heard otherwise
	isOpen := w.isIn(wire.StatePrepared)(e) || w.isIn(wire.StatePermitted)(e)
	// Such a duplicate has taken the key, so the specification lists neither it nor the earlier steps.
	isStoppedDuplicate := e.admitted != 0 && e.reason == events.ReasonDuplicate
	isDecided := e.isRefused() || w.isCalledOff(e) || isStoppedDuplicate
	isUnknown := w.advice(e) == wire.AdviceAskOperator || w.mayHaveBeenRepeated(e)
	return s.taken() > 0 || isBelievedPaid || isOpen || isDecided || isUnknown || e.isForgotten
}

// checkListings builds the projection from the log, and makes the requests on the way.
func (w *world) checkListings() {
	// Few records stay in memory, so that the list also reads from the store.
	p := must(projector.Open("projection", projector.Options{FS: vfs.NewMem(), Resident: 4, Now: func() events.Instant { return events.InstantOf(w.now()) }}))
	defer p.Close()
	list := projector.NewQueries(p, w.site.log, idleNode{}).Serve()[wire.EffectList]
	for _, l := range w.listings {
		if err := p.ApplyMany(context.Background(), w.site.log.entries[p.State().Seq():l.entries]); err != nil {
			w.t.Fatalf("building the projection: %v", err)
		}
		w.recalled = l.at
		w.compare(l, w.readPages(list, l.by))
	}
}

func (w *world) readPages(list endpoint.Serve, by *person) (all []*wire.Effect) {
	r := wire.ListRequest{EffectFilter: wire.EffectFilter{NotDone: true}, Limit: 5}
	for {
		reply, refusal := list(context.Background(), endpoint.Request{Caller: endpoint.Caller(by.caller()), Verb: wire.EffectList, Body: events.CanonicalOf(r)})
		if refusal != nil {
			w.t.Fatalf("effect.list is refused: %v", refusal)
		}
		page := reply.(*wire.List[*wire.Effect])
		if all, r.Cursor = append(all, page.Items...), page.Cursor; r.Cursor == "" {
			return all
		}
	}
}

func (w *world) compare(l *listing, got []*wire.Effect) {
	rows, invoices := map[events.EffectID]bool{}, map[*invoice]bool{}
	for _, v := range got {
		e := w.byID[v.EffectID]
		switch want := l.steps[e.id]; {
		case rows[e.id] || !want.isListed.allows(true):
			w.violate("X10", "the list has an extra row for %v (%s), want only the steps that are not done, once each", e, v.NotDone.Reason)
		case !want.isDropped.allows(v.NotDone.Dropped):
			w.violate("X10", "the list has dropped=%v for %v (%s), want the opposite", v.NotDone.Dropped, e, v.NotDone.Reason)
		case v.MaxCost[cents] != e.amount:
			w.violate("X10", "the list has the amount %d for %v, want %d", v.MaxCost[cents], e, e.amount)
		}
		rows[e.id], invoices[e.step.invoice] = true, true
		w.count(listedAs(v.NotDone.Reason))
		w.countIf(v.NotDone.Collected, collectedStepListed)
		w.countIf(v.NotDone.Dropped && v.NotDone.Reason != events.ReasonExpired, retryDropped)
	}
	for _, e := range w.effects {
		if !rows[e.id] && l.steps[e.id].isListed == yes {
			w.violate("X10", "the list lacks %v (%s), want it listed as not done", e, e.reason)
		}
	}
	for _, inv := range l.unaccounted {
		if !invoices[inv] {
			w.violate("X10", "%s is not paid, refused or unknown when the faults have stopped, want it listed as not done", inv.id)
		}
	}
}

// An idleNode is a node that has acknowledged nothing, so that a query never waits.
type idleNode struct{}

func (idleNode) Standing() projector.Standing { return projector.Standing{} }
func (idleNode) Acknowledged() uint64         { return 0 }
func (idleNode) Distrust(reason string)       { panic(reason) }
