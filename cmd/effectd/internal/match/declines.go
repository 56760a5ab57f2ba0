package match

import (
	"cmp"
	"slices"
)

// This file relates the failed rows of a key to its attempts (invariant T10).

// failedRows includes the rows that --where leaves out, because it usually selects the booked ones.
func (r *Result) failedRows(g *group) []*Row {
	return slices.DeleteFunc(slices.Concat(g.rows, g.excluded), func(row *Row) bool { return row.status != void || g.isOld(row) })
}

// countUnexplained gives each attempt that was sent, except the latest, a failed row with its amount and a possible
// date. It returns the number of attempts and rows that are left over.
func (r *Result) countUnexplained(g *group, latest *Entry, failed []*Row) (attempts, rows int) {
	failed = slices.Clone(failed)
	// A row that fits a later attempt fits an earlier one too, so the later one chooses first.
	for _, e := range slices.SortedFunc(slices.Values(g.entries), func(a, b *Entry) int { return cmp.Compare(b.At, a.At) }) {
		if e == latest || !e.wasSent && e.standing == notPerformed {
			continue
		}
		if i := slices.IndexFunc(failed, func(row *Row) bool { return r.mayBeFailureOf(e, row) }); i >= 0 {
			failed = slices.Delete(failed, i, i+1)
		} else {
			attempts++
		}
	}
	return attempts, len(failed)
}

// mayBeFailureOf compares the direction too, because a credit that is labeled Rejected is a return.
func (r *Result) mayBeFailureOf(e *Entry, row *Row) bool {
	amount := row.openAmount
	if !r.isSignedByDirection {
		amount *= r.Sign
	}
	return amount == e.requested && (row.flow != incoming || r.collects) && !row.isBefore(e.At)
}

// describeDeclines recognizes attempts that are no longer charged and that failed on the statement, and a payment
// that follows them. It returns "" for anything else.
func (r *Result) describeDeclines(g *group, candidates []*Entry, m movements) string {
	failed := r.failedRows(g)
	isOpen := func(row *Row) bool { return row.status == unclear && !g.isOld(row) }
	if len(candidates) < 2 || len(failed) == 0 || slices.ContainsFunc(slices.Concat(g.rows, g.excluded), isOpen) {
		return ""
	}
	standing := slices.DeleteFunc(slices.Clone(candidates), func(e *Entry) bool { return e.standing == reversed })
	if len(standing) == 0 && len(m.void) == len(g.rows) {
		if attempts, _ := r.countUnexplained(g, nil, failed); attempts == 0 {
			return "not paid according to both"
		}
	}
	if len(standing) != 1 || standing[0].standing != charged || m.net != standing[0].Amount || len(m.payments) != len(m.returns)+1 {
		return ""
	}
	e := standing[0]
	isRepayment := func(row *Row) bool {
		follows := func(other *Row) bool {
			return cmp.Or(r.compareBooking(row, other), cmp.Compare(row.Line, other.Line)) > 0
		}
		earlier := slices.Concat(failed, m.returns)
		return r.netOf(row) == e.Amount && !row.isBefore(e.At) && count(earlier, follows) == len(earlier)
	}
	if attempts, rows := r.countUnexplained(g, e, failed); attempts != len(m.returns) || rows > 0 || !slices.ContainsFunc(m.payments, isRepayment) {
		return ""
	}
	return "declined and paid again"
}
