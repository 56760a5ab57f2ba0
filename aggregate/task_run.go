package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file cancels and finishes runs, and checks a run's outcome against its effects.

// decide cancels a run, so that no more of its effects can be admitted.
func (c CancelRun) decide(tx *draft) *wire.Error {
	run, refusal := tx.lookupCallerRun(c.Caller, c.RunID)
	if refusal != nil {
		return refusal
	}
	switch {
	case !run.Cancelled && run.Outcome == events.RunOutcomeCancelled && tx.s.hasUnclaimedEffects(c.Tenant, c.RunID, tx.in.At):
		// Before format 3, finishing a run as cancelled did not end its admitted effects.
		return wire.FieldError(wire.RunFinished, "run_id", "the run has already finished, but finishing it did not cancel "+
			"its admitted effects, so they can still be sent; withdraw each of them individually")
	case run.Cancelled || run.Outcome == events.RunOutcomeCancelled:
		tx.d.Repeat = true
		return nil
	case run.Outcome != "":
		return wire.FieldError(wire.RunFinished, "run_id", "the run has already finished")
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	tx.emit(eventEnvelope{tenant: c.Tenant, actor: c.Actor(), run: c.RunID}, events.RunCancelled{Outcome: events.RunOutcomeCancelled, Principal: c.Principal, Reason: c.Reason})
	return nil
}

// hasUnclaimedEffects reports whether a run has an admitted effect that has not been claimed yet.
func (s *State) hasUnclaimedEffects(tenant events.Tenant, run events.RunID, at events.Instant) bool {
	return slices.ContainsFunc(s.countEffectsByOutcome(tenant, run, 1, at), func(e Ending) bool { return e.State == wire.StateAdmitted && e.Effects > 0 })
}

// decide records the run's final outcome, which cannot be changed later. The
// outcome "cancelled" also cancels the run, so that none of the run's effects is claimed
// afterwards.
func (c FinishRun) decide(tx *draft) *wire.Error {
	run, refusal := tx.lookupCallerRun(c.Caller, c.RunID)
	if refusal != nil {
		return refusal
	}
	switch {
	case c.Outcome == "":
		return wire.FieldError(wire.InvalidRequest, "outcome", "is required")
	case run.Outcome == c.Outcome:
		tx.d.Repeat = true
		return nil
	case run.Outcome != "":
		return wire.FieldError(wire.RunFinished, "run_id", "the run has already finished with a different outcome")
	case run.Cancelled && c.Outcome != events.RunOutcomeCancelled:
		return wire.FieldError(wire.RunCancelled, "outcome", "the run was cancelled, so its outcome must be \"cancelled\"")
	}
	if refusal := tx.checkRunOutcome(c); refusal != nil {
		return refusal
	}
	about := eventEnvelope{tenant: c.Tenant, actor: c.Actor(), run: c.RunID}
	if c.Outcome == events.RunOutcomeCancelled && !run.Cancelled {
		tx.emit(about, events.RunCancelled{Outcome: events.RunOutcomeCancelled, Principal: c.Principal})
	}
	tx.emit(about, events.RunFinished{Principal: c.Principal, Outcome: c.Outcome})
	return nil
}

func (tx *draft) lookupCallerRun(c Caller, id events.RunID) (*Run, *wire.Error) {
	if _, refusal := tx.requireUser(c, events.RoleProducer); refusal != nil {
		return nil, refusal
	}
	run := tx.s.Run(c.Tenant, id)
	if run != nil && run.IsShared {
		return nil, wire.FieldError(wire.Unsupported, "run_id", "this run holds the keys of an operation, and cannot be ended; an operator can pause the operation")
	}
	if !tx.s.Began(run, c) {
		return nil, wire.NoSuchRun()
	}
	tx.d.RunID = id
	return run, nil
}

// checkRunOutcome rejects a run outcome that contradicts the log. The producer may choose any other
// outcome.
func (tx *draft) checkRunOutcome(c FinishRun) *wire.Error {
	run := runSummary{ends: map[events.Outcome]int64{}}
	for _, e := range tx.s.countEffectsByOutcome(c.Tenant, c.RunID, 1, tx.in.At) {
		run.add(e)
	}
	against := func(code wire.Code, message string) *wire.Error { return wire.FieldError(code, "outcome", message) }
	switch {
	case c.Outcome == events.RunSucceeded && run.open > 0:
		return against(wire.RunUnresolved, "one of the run's effects has not been settled yet")
	case c.Outcome == events.RunSucceeded && run.incomplete > 0:
		return against(wire.OutcomeMismatch, "the run cannot finish as \"succeeded\", because one of its effects has a "+
			"result that was spooled to local storage before it reached the log")
	case c.Outcome == events.RunSucceeded && run.ends[events.OutcomeSucceeded] == 0 && run.ends[events.OutcomeFailed]+run.ends[events.OutcomePartial] > 0:
		return against(wire.OutcomeMismatch, "one of the run's effects has failed, and none has succeeded")
	case c.Outcome == events.RunRejected && run.held > 0:
		return against(wire.RunUnresolved, "one of the run's effects may have been executed, or may still be executed")
	case c.Outcome == events.RunRejected && run.disputed > 0:
		return against(wire.OutcomeMismatch, "later evidence shows that one of the run's effects may have been executed")
	case c.Outcome == events.RunRejected && run.ends[events.OutcomeSucceeded]+run.ends[events.OutcomePartial] > 0:
		return against(wire.OutcomeMismatch, "one of the run's effects has already been executed")
	}
	return nil
}

// runSummary counts the effects of a run.
type runSummary struct {
	open       int64 // neither settled nor refused
	held       int64 // admitted, dispatched or unknown
	incomplete int64 // effects whose result was spooled outside the log
	disputed   int64 // effects that may have happened in spite of their outcome
	ends       map[events.Outcome]int64
}

func (r *runSummary) add(e Ending) {
	switch e.State {
	case wire.StateSettled, wire.StateRefused:
	case wire.StateAdmitted, wire.StateDispatched, wire.StateUnknown:
		r.held += e.Effects
		fallthrough
	default:
		r.open += e.Effects
	}
	if e.AuditIncomplete {
		r.incomplete += e.Effects
	}
	if e.Disputed {
		r.disputed += e.Effects
	}
	r.ends[e.finalOutcome()] += e.Effects
}

// countEffectsByOutcome counts a run's effects by state and outcome at the given ledger time. An
// effect that has lapsed, for example by expiring, is counted as refused even if the log has not
// recorded the refusal yet. At most `mostEvicted` of the evicted admitted effects are counted.
func (s *State) countEffectsByOutcome(tenant events.Tenant, run events.RunID, mostEvicted int64, at events.Instant) []Ending {
	var all Tally
	if t := findRecord(s, s.tallies, KindTally, runKey(tenant, run)); t != nil {
		all.Endings = slices.Clone(t.Endings)
	}
	prefix := causalKey(tenant, run, "")
	s.causal.Ascend(prefix, func(k string, c *Causal) bool {
		if !strings.HasPrefix(k, prefix) {
			return false
		}
		if e, held := s.effects.Get(string(c.EffectID)); held && !e.State.Terminal() {
			is := e.status()
			if e.isBeforeAdmission() && s.lapseReason(e, at) != "" {
				is.State = wire.StateRefused
			}
			all.addEffects(is, 1)
		}
		return true
	})
	if n := s.countEvictedInRun(tenant, run, mostEvicted); n > 0 {
		all.addEffects(Ending{State: wire.StateAdmitted}, n)
	}
	return all.Endings
}
