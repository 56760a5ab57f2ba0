package match

import "slices"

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
		if r.Until != 0 && first.returnedAt >= r.Until && r.isInPeriod(first.At) && m.net == first.Amount+first.returned && !expectsRepayment {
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
		if r.Since != 0 || followsReturn || paid > first.At.Add(maxBookingDelay) || repayment.Amount != first.Amount+first.returned {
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
