package match

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
)

// A Fee is what the statement shows that the service has kept of a recorded return, if the ledger has another amount.
type Fee struct {
	Amount int64
	// Of is the effect that came back, or "" if several did.
	Of events.EffectID
}

// withoutFees returns the movements as if the service had not charged the fees that the ledger records. A fee is
// either withheld from its return, or a row of its own. Each return row accounts for one fee, beginning with the latest.
func (r *Result) withoutFees(candidates []*Entry, m movements) movements {
	returned := slices.DeleteFunc(slices.Clone(candidates), func(e *Entry) bool { return !e.isReturned() })
	slices.SortStableFunc(returned, func(a, b *Entry) int { return cmp.Compare(b.At, a.At) })
	m.payments = slices.Clone(m.payments)
	for _, e := range returned[:min(len(returned), len(m.returns))] {
		m.net, m.fees = addAmounts(m.net, -e.fee), addAmounts(m.fees, e.fee)
		if i := slices.IndexFunc(m.payments, func(row *Row) bool { return row.refunded == 0 && r.netOf(row) == e.fee }); i >= 0 && e.fee > 0 {
			m.payments = slices.Delete(m.payments, i, i+1)
		}
	}
	return m
}

// compareFees returns nil unless the only difference is the fee of a recorded return.
func (r *Result) compareFees(candidates []*Entry, m movements) (_ *Fee, detail string) {
	shown, isExplained := r.findFee(candidates, m)
	returned := slices.DeleteFunc(slices.Clone(candidates), func(e *Entry) bool { return !e.isReturned() })
	var recorded int64
	for _, e := range returned {
		recorded = addAmounts(recorded, e.fee)
	}
	if !isExplained || shown == recorded {
		return nil, ""
	}
	fee := &Fee{Amount: shown}
	if len(returned) == 1 {
		fee.Of = returned[0].ID
	}
	if recorded == 0 {
		return fee, "the return is recorded, with a difference of " + r.format(shown) + " that may be a fee"
	}
	return fee, "the return is recorded with a fee of " + r.format(recorded) + ", but the statement shows " + r.format(shown)
}

func (r *Result) format(amount int64) string {
	return r.Units.FormatCost(events.Amounts{r.Unit: amount})
}

// findFee returns the amount that the service has kept of the payments whose whole return is recorded. It
// fails unless the ledger explains every row, so that no wrong, missing or second payment passes for a fee.
func (r *Result) findFee(candidates []*Entry, m movements) (fee int64, isExplained bool) {
	var returned, standing []*Entry
	for _, e := range candidates {
		switch {
		case e.isReturned():
			returned = append(returned, e)
		case e.standing == charged && !e.isForeign:
			standing = append(standing, e)
		case !e.mayBeAbsent:
			return 0, false
		}
	}
	if len(returned) == 0 || len(returned) != len(m.returns) || len(standing) > 1 || len(m.unclear) > 0 {
		return 0, false
	}
	withheld, fits := r.sumWithheld(returned, m.returns)
	if !fits {
		return 0, false
	}
	smallest := slices.MinFunc(returned, compareReturned).returned
	for _, e := range standing {
		smallest = min(smallest, e.Amount)
	}
	var debited int64
	var debits int
	for _, row := range m.payments {
		amount := r.netOf(row) + row.refunded
		i := slices.IndexFunc(returned, func(e *Entry) bool { return e.returned == amount })
		switch {
		case len(standing) > 0 && amount == standing[0].Amount && !row.isMarked && r.followsAll(row, m.returns):
			standing = nil
		case i >= 0 && r.precedesAny(row, m.returns):
			returned = slices.Delete(returned, i, i+1)
		case amount < smallest/2: // a larger debit is more likely a payment than a fee
			debited, debits = addAmounts(debited, amount), debits+1
		default:
			return 0, false
		}
	}
	// Only a returned payment can be on an earlier statement.
	isExpected := func(e *Entry) bool { return r.Since != 0 && e.At >= r.Since }
	switch {
	case len(standing) > 0, slices.ContainsFunc(returned, isExpected):
		return 0, false
	case debits == 0:
		return withheld, true
	case withheld > 0, len(returned) > 0, debits > len(m.returns):
		return 0, false
	}
	return debited, true
}

func compareReturned(a, b *Entry) int { return cmp.Compare(a.returned, b.returned) }

// sumWithheld pairs the returned payments with as many return rows, by size, and adds up what the rows lack.
func (r *Result) sumWithheld(returned []*Entry, rows []*Row) (sum int64, fits bool) {
	var amounts []int64
	for _, row := range rows {
		amounts = append(amounts, cmp.Or(row.refunded, row.credit, -r.netOf(row)))
	}
	slices.Sort(amounts)
	for i, e := range slices.SortedFunc(slices.Values(returned), compareReturned) {
		if amounts[i] > e.returned {
			return 0, false
		}
		sum = addAmounts(sum, e.returned-amounts[i])
	}
	return sum, true
}

func (r *Result) followsAll(row *Row, others []*Row) bool {
	return !slices.ContainsFunc(others, func(other *Row) bool { return r.compareBooking(row, other) <= 0 })
}

// precedesAny counts a row that shows its own refund as preceding it.
func (r *Result) precedesAny(row *Row, others []*Row) bool {
	return slices.ContainsFunc(others, func(other *Row) bool { return row == other || r.compareBooking(row, other) < 0 })
}

// compareBooking orders two rows by their dates, or else by their lines. It returns zero if neither tells.
func (r *Result) compareBooking(a, b *Row) int {
	if a.HasDate() && b.HasDate() && a.date != b.date {
		return cmp.Compare(a.date.latest, b.date.latest)
	}
	return r.lineOrder * cmp.Compare(a.Line, b.Line)
}

// findLineOrder returns -1 if the dates show that the newest row is first, 0 if they are not sorted, and otherwise 1.
func findLineOrder(rows []*Row) int {
	var dates []events.Instant
	for _, row := range rows {
		if row.HasDate() && row.status == booked {
			dates = append(dates, row.date.latest)
		}
	}
	if slices.IsSorted(dates) {
		return 1
	}
	slices.Reverse(dates)
	if slices.IsSorted(dates) {
		return -1
	}
	return 0
}
