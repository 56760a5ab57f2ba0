package audit

import "github.com/effectd/effectd/events"

// strand marks what was open where the history has a gap: it can only become unknown. What is
// over stays as it is, in memory or not.
func (a *Audit) strand() {
	a.head.Gaps++
	for _, e := range a.lives.held {
		e.Astray = e.Astray || e.Stage < unknown
	}
}

// isInadmissible reports whether no copy of the ledger can have admitted an effect. From format 3
// on, such an effect stays as it is after a gap.
func (a *Audit) isInadmissible(e *life) bool {
	if a.head.Format < 3 || e.Admitted {
		return false
	}
	for _, l := range a.bound(e) {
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

// lostTrack reports whether an event makes an effect unknown because of a gap.
func lostTrack(ev *events.Event) bool {
	d, ok := ev.Data.(events.Unknown)
	return ok && d.Reason == events.ReasonHistoryMissing
}

// lostTrack checks what an unknown effect holds that may have been sent elsewhere.
func (a *Audit) lostTrack(e *life, d events.Unknown) {
	if d.Reason != events.ReasonHistoryMissing {
		a.check(ruleReservations, d.Reservation == nil, ReservationWrong, "an unknown effect holds more than its admission")
		return
	}
	a.check(ruleTransitions, e.Astray, IllegalTransition, "no history was missing when the effect was open")
	e.Astray, e.Lost = false, true
	if e.Admitted {
		a.check(ruleReservations, d.Reservation == nil, ReservationWrong, "an unknown effect holds more than its admission")
		return
	}
	if !a.check(ruleReservations, d.Reservation != nil, ReservationWrong, "what may have been sent elsewhere holds nothing") {
		return
	}
	a.holds(e, d.Reservation.Lines)
	for _, l := range d.Reservation.Lines {
		if t := a.books[taskKey{e.Tenant, l.TaskID}]; t != nil {
			if t.Beyond == nil {
				t.Beyond = events.Amounts{}
			}
			t.Beyond[l.Unit] += l.Amount
		}
	}
}
