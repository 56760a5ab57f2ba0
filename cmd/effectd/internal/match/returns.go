package match

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// noteReturn records what has come back of x.
func (e *Entry) noteReturn(x *wire.Effect, unit events.Unit) {
	settled := cmp.Or(x.Cost[unit], e.requested)
	if c := x.Completion; c != nil && c.Outcome == events.OutcomeSucceeded {
		settled = x.Cost[unit] + c.Cost[unit] - c.Released[unit]
	}
	if x.Undone {
		e.fee, e.paid = e.Amount, []int64{settled}
		for _, c := range x.Corrections {
			if !c.ReleaseKey {
				e.paid = append(e.paid, c.Cost[unit])
			}
		}
		for _, c := range x.Contradicted {
			if c.Outcome != events.OutcomeReturned {
				e.paid = append(e.paid, c.StatedCost[unit])
			}
		}
	}
	if e.standing == reversed || len(x.Corrections) > 0 {
		e.returned = max(0, settled-e.payment())
	}
	if x.Returned != nil {
		e.returnedAt = x.Returned.At
	} else if len(x.Corrections) > 0 {
		e.returnedAt = x.Corrections[0].At
	}
	e.setback = words.Setback(x)
}

// payment returns the charge without the fee.
func (e *Entry) payment() int64 { return e.Amount - e.fee }

// checkReturns withdraws the agreement of rows that only add up to the ledger's charge.
func (r *Result) checkReturns(candidates []*Entry, m movements, detail string) (Class, string) {
	var fees int64
	var amounts []int64
	for _, e := range candidates {
		if r.isInPeriod(e.At) && r.isInPeriod(e.returnedAt) {
			fees = addAmounts(fees, e.fee)
		}
		if e.paid == nil && e.returned > 0 { // a part came back, or the key was not released
			return Agrees, detail
		}
		amounts = append(append(amounts, e.paid...), e.payment())
	}
	isOtherAmount := func(row *Row) bool { return !slices.Contains(amounts, r.netOf(row)+row.refunded) }
	switch {
	case fees > m.fees:
		return Differs, "the ledger has a fee of " + r.format(fees) + ", which the statement does not show"
	case len(m.returns) > 0 && slices.ContainsFunc(m.payments, isOtherAmount):
		return Differs, "returned, but with another amount"
	}
	return Agrees, detail
}

// describeSplitReturn recognizes a recorded return whose payment is on an earlier statement, and a
// payment whose return was recorded after the period. It returns "" for anything else.
func (r *Result) describeSplitReturn(candidates []*Entry, m movements) string {
	var first, repayment *Entry
	for _, e := range candidates {
		switch {
		case e.returned > 0 && first == nil:
			first = e
		case e.standing == charged && repayment == nil:
			repayment = e
		default:
			return ""
		}
	}
	if first == nil || len(m.unclear)+len(m.void) > 0 || len(m.payments) > 1 {
		return ""
	}
	expectsRepayment := repayment != nil && r.isInPeriod(repayment.At)
	switch {
	case len(m.returns) == 0:
		if r.Until != 0 && first.returnedAt >= r.Until && r.isInPeriod(first.At) && m.net == first.payment()+first.returned && !expectsRepayment {
			return "paid, and its return was recorded after the period"
		}
	case r.Since != 0 && first.At >= r.Since: // the payment belongs on this statement
	case len(m.payments) == 0:
		if m.net == -first.returned && !expectsRepayment {
			return "returned according to both; its payment is not on this statement"
		}
	case repayment != nil && r.netOf(m.payments[0]) == repayment.Amount && m.net == repayment.Amount-first.returned:
		// Without such evidence, the rows may be the first payment and its return.
		paid, returned := m.payments[0].date.earliest, m.returns[0].date.earliest
		followsReturn := returned != 0 && paid > returned
		if r.Since != 0 || followsReturn || paid > first.At.Add(maxBookingDelay) || repayment.Amount != first.payment()+first.returned {
			return "returned and paid again"
		}
	}
	return ""
}

// isReturned reports whether the ledger records that the whole payment came back.
func (e *Entry) isReturned() bool {
	return e.standing == reversed && e.returned > 0 && e.returnedAt != 0
}

// MayLackReturn reports whether f is a difference that the recording of a return could explain. With a return
// already recorded, another would release the payment that has followed it.
func (f Finding) MayLackReturn() bool {
	return f.Class == Differs && !f.differsOnlyByAge && !slices.ContainsFunc(f.Entries, (*Entry).isReturned)
}
