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
