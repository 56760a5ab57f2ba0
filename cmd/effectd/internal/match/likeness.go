package match

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// minExamples is the number of agreeing rows from which a common value counts as the mark of a payment.
const minExamples = 2

// A column with at most maxLabels values can be a status or a direction. A value is unusual there if
// fewer than one in `rarity` of the agreeing rows have it.
const (
	maxLabels = 3
	rarity    = 4
)

// These stand for any date and any amount. No cell equals them, because a table has no NUL.
const (
	anyDate   = "\x00date"
	anyAmount = "\x00amount"
)

// A trait describes the values that the agreeing rows have in one column.
type trait struct {
	column           int
	value, example   string
	counts           map[string]int // by value
	total            int
	isCommon         bool // all of them have `value`
	isDate, isAmount bool // according to the column's name
	isQualifier      bool // the column's name means a status or a direction
}

var (
	dateOrTime = regexp.MustCompile(`^(\d{1,4}[-./ ]+(\d\d?|\pL{3,9})[-./ ]+\d{1,4}\.?(,? ?[ T]\d.*)?|\pL{3,9} \d\d?, \d{4}.*|` +
		`\d\d?[./]\d\d?\.|\d\d?/\d\d?|\d{4}[年년].*|\d\d?:\d\d.*|20\d\d[01]\d[0-3]\d)$`)
	decimals = regexp.MustCompile(`[.,]\d`)
)

// valueOf hides the differences between dates, and between amounts. A whole number can be a status code.
func (t *trait) valueOf(cell string) string {
	switch {
	case !strings.ContainsAny(cell, "0123456789"):
	case t.isDate && len(cell) > 2, dateOrTime.MatchString(cell):
		return anyDate
	case t.isAmount, decimals.MatchString(cell) && table.IsAmount(cell):
		return anyAmount
	}
	return strings.TrimSuffix(normalize(cell), ".")
}

func (s *Statement) newTrait(column int) trait {
	name := s.columns[column]
	return trait{column: column, isDate: dateName.MatchString(name), isAmount: amountName.MatchString(name) && !labelName.MatchString(name),
		isQualifier: column != s.status && isStatusName(name) && !regionName.MatchString(name) ||
			slices.Contains(directionColumns, normalize(name))}
}

// findTraits describes the examples in each column that holds no key or amount, and that --where does not name.
func (s *Statement) findTraits(examples []*Row) (traits []trait) {
	for _, column := range s.compared {
		t := s.newTrait(column)
		if len(examples) < minExamples && !t.isQualifier {
			continue
		}
		t.count(examples)
		if t.isCommon || t.isQualifier || t.holdsLabels(s.columns[column]) {
			traits = append(traits, t)
		}
	}
	return traits
}

// count stops once the column has too many values to be a status or a direction.
func (t *trait) count(examples []*Row) {
	t.counts, t.total = map[string]int{}, len(examples)
	for i, row := range examples {
		cell := row.cells[t.column]
		if i == 0 || cell != t.example {
			t.example, t.value = cell, t.valueOf(cell)
		}
		t.counts[t.value]++
		if len(t.counts) > maxLabels && !t.isQualifier {
			return
		}
	}
	t.isCommon = len(t.counts) == 1
}

// holdsLabels reports whether a few values recur in the column. Payees can do that too, and only the
// column's name tells them from statuses.
//
// The column needs at least twice as many rows as values. One that is named like a party or a
// purpose, such as Payee, IBAN or Description, never holds labels.
func (t *trait) holdsLabels(name string) bool {
	if isDetail(name) {
		return false
	}
	return len(t.counts) <= min(maxLabels, t.total/minExamples) && t.counts[anyAmount] == 0
}

func isDetail(name string) bool {
	return (partyName.MatchString(name) || purposeName.MatchString(name)) && !labelName.MatchString(name)
}

// describeDifference returns how a row is unlike the rows that agree, or "".
func (s *Statement) describeDifference(row *Row, traits []trait) string {
	var all []string
	for _, t := range traits {
		cell := row.cells[t.column]
		if reason := s.compareCell(cell, &t); reason != "" {
			all = append(all, fmt.Sprintf("%s is %q, %s", s.columns[t.column], cell, reason))
		}
	}
	return strings.Join(all, ", and its ")
}

// compareCell returns why a cell may not be that of a payment, or "".
//
// Dates and amounts are not compared, but a row must not lack one that all agreeing rows have,
// except a fee. A value of --paid-status is always accepted. If the agreeing rows are mixed, the
// value must be a known status of a payment, or occur in at least two of them and in at least a
// quarter.
func (s *Statement) compareCell(cell string, t *trait) string {
	switch value := t.valueOf(cell); {
	case value == anyAmount, s.declaredPaid[normalize(cell)]:
	case t.isCommon && value == t.value:
	case t.value == anyAmount && table.IsAmount(cell):
	case t.value == anyAmount && cell == "" && feeName.MatchString(s.columns[t.column]):
	case t.isCommon:
		return fmt.Sprintf("but %q in a row that agrees", t.example)
	case s.paid[value]:
	case t.isQualifier && value != "":
		if !outflows[value] && !inflows[value] {
			return "which may not mean a payment"
		}
	case value == anyDate, t.total < minExamples:
	case t.counts[value] < minExamples, t.counts[value]*rarity < t.total:
		return "which is unusual among the rows that agree"
	}
	return ""
}

// examplesIn returns the payments that agree, unless a cell marks them as unpaid or refunded.
func (r *Result) examplesIn(groups []*group, rowsOf func(*group) []*Row) (examples []*Row) {
	for _, g := range groups {
		rows := rowsOf(g)
		if len(rows) == 0 || r.classify(&group{entries: g.entries, rows: rows, isShared: g.isShared}).Class != Agrees {
			continue
		}
		for _, row := range r.withoutFees(g.entries, r.sortRows(rows)).payments {
			if !row.isMarked && row.refunded == 0 {
				examples = append(examples, row)
			}
		}
	}
	return examples
}

// checkLikeness makes a finding ambiguous if its row is unlike the rows that agree (invariant T6). If
// --where leaves too few of those, the others count too: deciding one column must not waive the rest.
func (r *Result) checkLikeness(groups []*group) {
	examples := r.examplesIn(groups, func(g *group) []*Row { return g.rows })
	r.HasFewExamples = len(examples) < minExamples
	if r.HasFewExamples {
		unseen := slices.DeleteFunc(slices.Clone(groups), func(g *group) bool { return len(g.rows) > 0 })
		examples = append(examples, r.examplesIn(unseen, func(g *group) []*Row { return g.excluded })...)
	}
	traits := r.statement.findTraits(examples)
	for i := range r.Findings {
		f := &r.Findings[i]
		if f.Class != Resolvable && !r.differsOnlyByLabel(f) {
			continue
		}
		if difference := r.statement.describeDifference(f.Rows[0], traits); difference != "" {
			remedy := "; --where COLUMN=VALUE selects the rows that are payments"
			f.Class, f.Detail = Ambiguous, "the row's "+difference+remedy
		}
	}
}

// differsOnlyByLabel reports whether a status or a direction keeps an unknown effect's only row from being a payment.
func (r *Result) differsOnlyByLabel(f *Finding) bool {
	if f.Class != Differs || f.HasOldRow || len(f.Rows) != 1 || f.Entries[0].standing != unknown {
		return false
	}
	if f.Rows[0].hasOpenStatus {
		return true
	}
	return r.isSignedByDirection && r.netOf(f.Rows[0]) == -f.Entries[0].Amount
}

// Cells returns each filled cell of a row, with the name of its column.
func (r *Result) Cells(row *Row) string {
	var all []string
	for i, cell := range row.cells {
		if cell != "" {
			all = append(all, r.statement.columns[i]+": "+cell)
		}
	}
	return strings.Join(all, " | ")
}
