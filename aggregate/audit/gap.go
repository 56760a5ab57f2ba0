package audit

import (
	"math"

	"github.com/effectd/effectd/events"
)

// markEffectsOpenAtGap marks the effects that are open when a gap in the ledger's history occurs.
// The only state that these effects can move to next is `unknown`. A gap does not affect terminal
// effects, so it does not matter that some of them may have been evicted from memory.
func (a *Audit) markEffectsOpenAtGap() {
	a.head.Gaps++
	a.eachOpenEffect(func(e *effectRecord) { e.Astray = e.Astray || e.Stage < stageUnknown })
}

func (a *Audit) precedesGap(e *effectRecord) bool { return e.Gaps != a.head.Gaps }

// needsAmendment reports whether the effect could have been admitted by another copy of the ledger
// only if that copy had first amended the effect's task. In log format 3 and later, no budget is
// reserved for such an effect after a gap in the history.
func (a *Audit) needsAmendment(e *effectRecord) bool {
	if a.head.Format < 3 {
		return false
	}
	for _, l := range a.expectedReservation(e) {
		t := a.books[taskKey{e.Tenant, l.TaskID}]
		if t == nil {
			continue
		}
		var left int64
		if c := t.Accounts[l.Unit]; c != nil {
			left = c.Max - c.Spent + c.Overrun
		}
		if limit, capped := t.Exposure[l.Unit]; capped && l.Amount > limit || l.Amount > left {
			return true
		}
	}
	return false
}

// isUnknownDueToGap reports whether the event marks an effect as unknown because part of the
// ledger's history is missing.
func isUnknownDueToGap(ev *events.Event) bool {
	d, ok := ev.Data.(events.Unknown)
	return ok && d.Reason == events.ReasonHistoryMissing
}

// checkUnknownReservation checks the reservation in an Unknown event. The event has a reservation
// only if the effect was not admitted in this log but may have been sent by another copy of the
// ledger.
func (a *Audit) checkUnknownReservation(e *effectRecord, d events.Unknown) {
	if d.Reason != events.ReasonHistoryMissing {
		a.check(ruleReservations, d.Reservation == nil, ReservationWrong, "the event reserves budget that was already "+
			"reserved when the effect was admitted")
		return
	}
	a.check(ruleTransitions, e.Astray, IllegalTransition, "the effect was not open when the gap in the ledger's history began")
	e.Astray, e.Lost = false, true
	if e.Admitted {
		a.check(ruleReservations, d.Reservation == nil, ReservationWrong, "the event reserves budget that was already "+
			"reserved when the effect was admitted")
		return
	}
	if !a.check(ruleReservations, d.Reservation != nil, ReservationWrong, "no budget is reserved for the effect, even though "+
		"another copy of the ledger may have sent it") {
		return
	}
	want := a.expectedReservation(e)
	if a.needsAmendment(e) {
		e.CountsAt = a.now
		a.check(ruleReservations, len(d.Reservation.Lines) == 0, ReservationWrong, "the effect has a reservation, even though "+
			"the budgets recorded in the log could never have covered its cost")
	} else {
		a.applyReservation(e, want, d.Reservation.Lines)
	}
	for _, l := range want {
		if t := a.books[taskKey{e.Tenant, l.TaskID}]; t != nil {
			if t.Beyond == nil {
				t.Beyond = events.Amounts{}
			}
			t.Beyond[l.Unit] = min(t.Beyond[l.Unit]+l.Amount, math.MaxInt64/2)
		}
	}
}
