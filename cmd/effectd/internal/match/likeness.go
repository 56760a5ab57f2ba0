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

// These stand for any date and any amount. No cell equals them, because a table has no NUL.
const (
	anyDate   = "\x00date"
	anyAmount = "\x00amount"
)

// A trait is the value that the agreeing rows have in one column.
type trait struct {
	column           int
	value, example   string
	isCommon         bool
	isDate, isAmount bool // according to the column's name
	isQualifier      bool // the column's name means a status or a direction
}

var (
	dateOrTime = regexp.MustCompile(`^(\d{1,4}[-./ ]+(\d\d?|\pL{3,9})[-./ ]+\d{1,4}\.?(,? ?[ T]\d.*)?|\pL{3,9} \d\d?, \d{4}.*|\d\d?:\d\d.*|20\d\d[01]\d[0-3]\d)$`)
	decimals   = regexp.MustCompile(`[.,]\d`)
)

// valueOf hides the differences between dates, and between amounts. A whole number can be a status code.
func (t *trait) valueOf(cell string) string {
	switch {
	case !strings.ContainsAny(cell, "0123456789"):
	case t.isDate, dateOrTime.MatchString(cell):
		return anyDate
	case t.isAmount, decimals.MatchString(cell) && table.IsAmount(cell):
		return anyAmount
	}
	return strings.TrimSuffix(normalize(cell), ".")
}

// findTraits describes the examples in each column that holds no key or amount, and that --where does not name.
func (s *Statement) findTraits(examples []*Row) (traits []trait) {
	for _, column := range s.compared {
		name := s.columns[column]
		t := trait{column: column, isDate: dateName.MatchString(name), isAmount: amountName.MatchString(name),
			isQualifier: otherStatusColumns[normalize(name)] || slices.Contains(directionColumns, normalize(name))}
		if len(examples) > 0 {
			t.example = examples[0].cells[column]
			t.value = t.valueOf(t.example)
			t.isCommon = !slices.ContainsFunc(examples, func(row *Row) bool { return !t.fits(row.cells[column]) })
		}
		if len(examples) < minExamples && !t.isQualifier {
			continue
		}
		if t.isCommon || t.isQualifier {
			traits = append(traits, t)
		}
	}
	return traits
}

func (t *trait) fits(cell string) bool { return cell == t.example || t.valueOf(cell) == t.value }

// describeDifference returns how a row is unlike the rows that agree, or "".
func (s *Statement) describeDifference(row *Row, traits []trait) string {
	var all []string
	for _, t := range traits {
		switch cell, name := row.cells[t.column], s.columns[t.column]; {
		case !t.isCommon:
			if word := normalize(cell); word != "" && !s.paid[word] && !outflows[word] && !inflows[word] {
				all = append(all, fmt.Sprintf("%s is %q, which may not mean a payment", name, cell))
			}
		case t.fits(cell), t.valueOf(cell) == anyAmount:
		case t.value == anyAmount && table.IsAmount(cell):
		default:
			all = append(all, fmt.Sprintf("%s is %q, but %q in a row that agrees", name, cell, t.example))
		}
	}
	return strings.Join(all, ", and its ")
}

// examplesIn returns the payments that agree, unless a cell marks them as unpaid or refunded.
func (r *Result) examplesIn(groups []*group, rowsOf func(*group) []*Row) (examples []*Row) {
	for _, g := range groups {
		rows := rowsOf(g)
		if len(rows) == 0 || r.classify(&group{entries: g.entries, rows: rows, isShared: g.isShared}).Class != Agrees {
			continue
		}
		for _, row := range r.sortRows(rows).payments {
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
	if f.Class != Differs || len(f.Rows) != 1 || f.Entries[0].standing != unknown {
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
