package match

import (
	"fmt"
	"slices"
	"strings"
)

// checkAgreements withdraws the agreement of a charge with a row that may have paid nothing (invariant T8).
func (r *Result) checkAgreements() {
	payments := map[*Finding][]*Row{}
	var unmarked []*Row
	for i := range r.Findings {
		f := &r.Findings[i]
		payments[f] = r.chargedPayments(f)
		unmarked = append(unmarked, slices.DeleteFunc(slices.Clone(payments[f]), func(row *Row) bool { return row.isMarked })...)
	}
	traits := r.statement.findLabels(unmarked)
	for f, rows := range payments {
		for _, row := range rows {
			if class, detail := r.checkAgreement(f.Entries[0], row, traits); class != Agrees && f.Class != Differs {
				f.Class, f.Detail = class, detail
			}
		}
	}
}

// chargedPayments returns the payments that agree with a charge, except those that both sides show as returned.
func (r *Result) chargedPayments(f *Finding) []*Row {
	if f.Class != Agrees || !slices.ContainsFunc(f.Entries, func(e *Entry) bool { return e.standing == charged }) {
		return nil
	}
	m := r.withoutFees(f.Entries, r.sortRows(f.Rows))
	return slices.DeleteFunc(m.payments, func(row *Row) bool {
		isReturned := len(m.returns) > 0 && row.isMarked && hasReturnStem(r.statement.columns[row.markColumn]+" "+row.cells[row.markColumn])
		return isReturned || row.refunded > 0
	})
}

// findLabels describes the columns that may hold a status or a direction.
func (s *Statement) findLabels(rows []*Row) (traits []trait) {
	for _, column := range s.compared {
		t := s.newTrait(column)
		t.count(rows)
		if len(t.counts) <= maxLabels && t.counts[anyAmount] == 0 && !isDetail(s.columns[column]) {
			traits = append(traits, t)
		}
	}
	return traits
}

// checkAgreement looks for a known word, and for a rare value where most agreeing rows share another. Parties,
// purposes and kinds of transfer are not compared.
func (r *Result) checkAgreement(e *Entry, row *Row, traits []trait) (Class, string) {
	s := r.statement
	switch {
	case row.isMarked:
		return Differs, row.doubt
	case r.findReturnWordIn(e, row.kind) != "" && !s.declaredPaid[row.kind]:
		return Differs, fmt.Sprintf("the row may be a return, because its type is %.80q; if that means a completed payment, pass it to --paid-status", row.kind)
	case row.flow == incoming && !r.collects:
		return Ambiguous, r.describeIncoming(row)
	}
	for _, t := range traits {
		switch value := t.valueOf(row.cells[t.column]); {
		case !t.standsOut(value), value == anyDate, s.paid[value]:
		case slices.Contains(kindColumns, normalize(s.columns[t.column])) && !hasReturnStem(value): // such as an instant transfer
		default:
			return Ambiguous, fmt.Sprintf("the row's %s is %.80q, which is unusual among the rows that agree; if that means a completed "+
				"payment, pass it to --paid-status", s.columns[t.column], row.cells[t.column])
		}
	}
	return Agrees, ""
}

// standsOut reports whether the value of a counted row is unusual among the other rows.
func (t *trait) standsOut(value string) bool {
	alike, others, most := t.counts[value]-1, t.total-1, 0
	for _, n := range t.counts {
		most = max(most, n)
	}
	isRare := alike < minExamples || alike*rarity < others
	return isRare && t.counts[value] < most && 2*most > others
}

func hasReturnStem(text string) bool {
	text = normalize(text)
	return slices.ContainsFunc(returnStems, func(stem string) bool { return strings.Contains(text, stem) })
}
