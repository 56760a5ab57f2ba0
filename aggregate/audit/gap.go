package audit

import (
	"math"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// markEffectsOpenAtGap marks the effects that are open when a gap in the ledger's history occurs.
// The only state that these effects can move to next is `unknown`. A gap does not affect terminal
// effects, so it does not matter that some of them may have been evicted from memory.
func (a *Audit) markEffectsOpenAtGap() {
	a.head.Gaps++
	if n := len(a.head.Periods); n == 0 || a.head.Periods[n-1].IsConfirmed {
		a.head.Periods = append(a.head.Periods, gapPeriod{Seq: a.at.Seq})
	}
	a.head.Periods[len(a.head.Periods)-1].Gaps = a.head.Gaps
	a.eachOpenEffect(func(e *effectRecord) { e.Astray = e.Astray || e.Stage < stageUnknown })
}

func (a *Audit) precedesGap(e *effectRecord) bool { return e.Gaps != a.head.Gaps }

// A gapPeriod is the missing history that one confirmation covers.
type gapPeriod struct {
	Seq         uint64            `json:"seq"`  // the entry that records its first gap
	Gaps        int               `json:"gaps"` // the number of gaps up to its last one
	IsConfirmed bool              `json:"confirmed,omitzero"`
	Lists       []events.SentList `json:"lists,omitempty"`
}

// noteConfirmation records the lists with which the owner has allowed operations after the newest gap.
func (a *Audit) noteConfirmation(d *events.PlaceConfirmed) {
	for _, list := range d.Lists {
		a.check(ruleLedger, slices.Contains(d.Allowed, list.Operation), EnvelopeMismatch, "the confirmation has a list for an operation that it does not allow")
	}
	if n := len(a.head.Periods); n > 0 {
		last := &a.head.Periods[n-1]
		last.IsConfirmed, last.Lists = true, append(last.Lists, d.Lists...)
	}
}

// isClearedByLists reports whether e had ended without its action before each later gap, and the lists of all of them
// lack its keys.
func (a *Audit) isClearedByLists(e *effectRecord) bool {
	b := &e.Prepared.Binding
	needsBusinessKeys := slices.ContainsFunc(a.rules.versions[b.Operation], func(c *operation.Contract) bool { return c.Unique != nil })
	lacksBusinessKey := needsBusinessKeys && b.BusinessKey == ""
	if len(a.head.Periods) == 0 || e.isFromGap() || e.KeyOverride == overrideUndone || lacksBusinessKey || a.isAlreadySent(e) {
		return false
	}
	return !slices.ContainsFunc(a.head.Periods, func(p gapPeriod) bool {
		hasList := slices.ContainsFunc(p.Lists, func(l events.SentList) bool {
			isComplete := l.HasBusinessKeys || !needsBusinessKeys
			return l.Operation == b.Operation && isComplete
		})
		isCovered := hasList && e.EndedIn < p.Seq
		return p.Gaps > e.Gaps && !isCovered
	})
}

// needsAmendment reports whether the effect could have been admitted by another copy of the ledger
// only if that copy had first amended the effect's task. In log format 3 and later, no budget is
// reserved for such an effect after a gap in the history.
func (a *Audit) needsAmendment(e *effectRecord) bool {
	if a.head.Format < 3 || e.isFromGap() {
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
	if a.head.Format >= 9 && e.Claim == nil {
		a.markReliedOn(e)
	}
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
