package table

import (
	"regexp"
	"strings"
	"unicode"
)

var (
	// A spreadsheet writes a sign in the exponent, which an identifier such as 12E45 lacks.
	scientific   = regexp.MustCompile(`^-?[0-9]([.,][0-9]+[Ee][+-]?[0-9]{1,3}|[Ee]\+[0-9]{1,3}|E-[0-9]{2})$`)
	formulaError = regexp.MustCompile(`^(###+|#[A-ZÜ/0]+[!?]|#N/A|#NV|(Err|Fehler):[0-9]{3})$`)
	totalLabel   = regexp.MustCompile(`(?i)^((grand |sub-? ?)?total(s|e| amount| due| général)?|totaal|sum|suma|somme|` +
		`(gesamt|zwischen|end)?summe|(ins)?gesamt(betrag|ergebnis)?|ergebnis)( ?\(.*\)| [a-z]{3})? ?:?$`)
)

// Text returns a cell, unless a spreadsheet has visibly damaged it.
func (f *File) Text(r Row, column int) (string, error) {
	cell := r.Cells[column]
	switch {
	case scientific.MatchString(cell):
		return "", f.CellErrorf(r, column, "is in scientific notation, so a spreadsheet may have dropped digits; format the column as "+
			"text, and enter the original values again")
	case formulaError.MatchString(cell):
		return "", f.CellErrorf(r, column, "is a spreadsheet's error instead of a value; correct the cell")
	}
	return cell, nil
}

// CellErrorf returns an [Error] that quotes a cell. The format continues the sentence.
func (f *File) CellErrorf(r Row, column int, format string, args ...any) error {
	return f.Errorf(r.Line, "%.80q in column %q "+format, append([]any{r.Cells[column], f.Columns[column]}, args...)...)
}

// IsTotal reports whether a cell is a usual label of a total row.
func IsTotal(cell string) bool { return totalLabel.MatchString(cell) }

// cleanCell removes the spaces around a cell, and the ="…" with which exports protect leading zeros.
func cleanCell(cell string) string {
	cell = strings.TrimFunc(cell, isBlank)
	if strings.HasPrefix(cell, `="`) && strings.HasSuffix(cell, `"`) && strings.Count(cell, `"`) == 2 {
		return strings.TrimFunc(cell[2:len(cell)-1], isBlank)
	}
	return cell
}

func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\u200B' || r == '\uFEFF' }

func isEmpty(cell string) bool { return cell == "" }

func countFilled(cells []string) (n int) {
	for _, cell := range cells {
		if cell != "" {
			n++
		}
	}
	return n
}
