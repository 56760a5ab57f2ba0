package match

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// A selection holds the values that --where accepts in each column.
type selection map[int]wordSet

// labelColumns numbers the columns that have no name, for messages and for --where.
func labelColumns(f *table.File) []string {
	labels := slices.Clone(f.Columns)
	for i, name := range labels {
		if name == "" {
			labels[i] = fmt.Sprint("column ", i+1)
		}
	}
	return labels
}

func newSelection(f *table.File, conditions []string) (selection, error) {
	s := selection{}
	for _, condition := range conditions {
		name, value, _ := strings.Cut(condition, "=")
		column, err := f.Column(name)
		if i := slices.Index(labelColumns(f), name); i >= 0 && f.Columns[i] == "" {
			column = i
		} else if err != nil {
			return nil, fmt.Errorf("--where: %w", err)
		}
		if s[column] == nil {
			s[column] = wordSet{}
		}
		s[column][normalize(value)] = true
	}
	return s, nil
}

func (s selection) excludes(cells table.Row) bool {
	for column, values := range s {
		if !values[word(cells, column)] {
			return true
		}
	}
	return false
}

// selectsIncoming reports whether the user has selected only incoming rows, and by their direction.
func (s selection) selectsIncoming(rows []*Row) (found bool) {
	for _, row := range rows {
		if row.isExcluded || row.isNote {
			continue
		}
		if row.flow != incoming || s[row.flowColumn] == nil {
			return false
		}
		found = true
	}
	return found
}

// checkExcluded looks for the reversal of a payment among the rows that --where leaves out (invariant T7).
func (r *Result) checkExcluded(e *Entry, g *group) (Class, string) {
	for _, row := range g.excluded {
		isOpposite := e.Amount > 0 && r.netOf(row) == -e.Amount
		if isOpposite || r.findReturnWord(e, row) != "" {
			return Ambiguous, fmt.Sprintf("line %d, which --where leaves out, may be the return of this payment", row.Line)
		}
	}
	return Resolvable, ""
}

// checkExcludedReturn is like [Result.checkExcluded] for a charge that agrees. A failed attempt returns nothing.
func (r *Result) checkExcludedReturn(g *group, detail string) (Class, string) {
	e := g.entries[slices.IndexFunc(g.entries, func(e *Entry) bool { return e.standing == charged })]
	moved := slices.DeleteFunc(slices.Clone(g.excluded), func(row *Row) bool { return row.status == void })
	if class, cause := r.checkExcluded(e, &group{excluded: moved}); class == Ambiguous {
		return class, cause
	}
	return Agrees, detail
}

// mayBePayment trusts a row's sign only if the selected rows show the sign of a payment.
func (r *Result) mayBePayment(row *Row) bool {
	switch {
	case row.status == void:
		return false
	case r.netOf(row) >= 0:
		return true
	case row.credit > 0, row.flow == incoming && r.paysOut:
		return false
	}
	return r.MatchedRows == 0 || r.IsSignInDoubt
}

// noteExcluded keeps a row that --where leaves out from passing for a missing one (invariant T7).
func (r *Result) noteExcluded(f *Finding, g *group) {
	if len(g.excluded) == 0 {
		return
	}
	f.Detail = fmt.Sprintf("line %d has this key, but --where leaves it out", g.excluded[0].Line)
	f.mayBeExcluded = slices.ContainsFunc(g.excluded, r.mayBePayment)
	if f.mayBeExcluded && f.Class == StillUnknown {
		f.Detail += "; it may be the payment, so --write-unknown omits the effect"
	}
}
