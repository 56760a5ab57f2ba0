package match

import (
	"errors"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// minSentence is the number of words from which an unterminated line is taken for a disclaimer.
const minSentence = 6

func isBalance(cells table.Row) bool {
	return slices.ContainsFunc(cells.Cells, balanceLabel.MatchString)
}

// mayBeFooter reports whether a line that cannot be read as a row may be a total or a disclaimer,
// rather than a damaged row.
func (r *rowReader) mayBeFooter(cells table.Row, fault error, previous *Row) bool {
	first := cells.Cells[0]
	switch {
	case previous == nil:
		return false
	case slices.ContainsFunc(cells.Cells, table.IsTotal):
		return true
	case !errors.Is(fault, table.ErrShortRow):
		return !slices.ContainsFunc(r.keys, func(key int) bool { return cells.Cells[key] != "" })
	case looksLikeDate(first):
		return false
	case !cells.Unterminated, previous.isNote, cells.Line > previous.Line+1+strings.Count(strings.Join(previous.cells, ""), "\n"):
		return true
	}
	// The file may be cut off in this line, unless no row begins like it.
	if slices.Contains(r.keys, 0) {
		return len(strings.Fields(first)) >= minSentence && strings.HasSuffix(strings.TrimSpace(strings.Join(cells.Cells, " ")), ".")
	}
	if looksLikeDate(previous.cells[0]) {
		return len(first) > len("September") && strings.IndexAny(first, "0123456789") != 0
	}
	return len(strings.Fields(first)) >= minSentence
}

// isNote reports whether a line with all cells is a balance or a disclaimer.
func (r *rowReader) isNote(cells table.Row) bool {
	if r.amount > 0 && !slices.ContainsFunc(cells.Cells[1:], func(cell string) bool { return cell != "" }) {
		return true
	}
	if key := cells.Cells[r.keys[0]]; key != "" {
		return balanceLabel.MatchString(key)
	}
	return isBalance(cells)
}

// markAsNote has the whole line searched for keys, because its cells may be in the wrong columns.
func (row *Row) markAsNote(cells table.Row, fault error) {
	row.isNote, row.fault = true, fault
	row.keys = slices.Concat(cells.Cells, cells.Excess, []string{""}) // more cells than key columns
}
