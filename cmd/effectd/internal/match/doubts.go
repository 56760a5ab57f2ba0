package match

import (
	"slices"
	"strings"
)

// A Doubt names the rows that agree by key and amount, although one column suggests that they paid nothing.
type Doubt struct {
	Column, Value string
	Lines         []int
}

// Doubts examines the payments that agree (invariant T8). It returns one doubt for each column and value.
func (r *Result) Doubts() (doubts []*Doubt) {
	s, payments := r.statement, r.chargedPayments()
	traits := s.findLabels(slices.DeleteFunc(slices.Clone(payments), func(row *Row) bool { return row.isMarked }))
	byCell := map[[2]string]*Doubt{}
	for _, row := range payments {
		column := r.findDoubtfulColumn(row, traits)
		if column < 0 {
			continue
		}
		cell := [2]string{s.columns[column], row.cells[column]}
		if byCell[cell] == nil {
			byCell[cell] = &Doubt{Column: cell[0], Value: cell[1]}
			doubts = append(doubts, byCell[cell])
		}
		byCell[cell].Lines = append(byCell[cell].Lines, row.Line)
	}
	return doubts
}

// chargedPayments returns the payments that agree with a charge, except those that both sides show as returned.
func (r *Result) chargedPayments() (payments []*Row) {
	for _, f := range r.Findings {
		if f.Class != Agrees || !slices.ContainsFunc(f.Entries, func(e *Entry) bool { return e.standing == charged }) {
			continue
		}
		m := r.sortRows(f.Rows)
		for _, row := range m.payments {
			isReturned := len(m.returns) > 0 && row.isMarked && hasReturnStem(r.statement.columns[row.markColumn]+" "+row.cells[row.markColumn])
			if !isReturned && row.refunded == 0 {
				payments = append(payments, row)
			}
		}
	}
	return payments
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

// findDoubtfulColumn returns the column that speaks against a payment, or -1.
//
// That is a column with a known word, or with a rare value where most agreeing rows share another.
// Parties, purposes and kinds of transfer are not compared.
func (r *Result) findDoubtfulColumn(row *Row, traits []trait) int {
	switch {
	case row.isMarked:
		return row.markColumn
	case row.flow == incoming && !r.collects:
		return row.flowColumn
	}
	for _, t := range traits {
		switch value := t.valueOf(row.cells[t.column]); {
		case !t.standsOut(value), value == anyDate, r.statement.paid[value]:
		case slices.Contains(kindColumns, normalize(r.statement.columns[t.column])) && !hasReturnStem(value): // such as an instant transfer
		default:
			return t.column
		}
	}
	return -1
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
