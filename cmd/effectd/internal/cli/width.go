package cli

import (
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/mattn/go-runewidth"
	"golang.org/x/term"
)

// descriptorOf returns the file descriptor of a stream, or -1 if it is not a file.
func descriptorOf(stream any) int {
	if s, ok := stream.(*ErrorRecordingWriter); ok {
		stream = s.W
	}
	if f, ok := stream.(*os.File); ok {
		return int(f.Fd())
	}
	return -1
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool { return term.IsTerminal(descriptorOf(stream)) }

// terminalWidth returns the terminal's width in columns, or 0 if w is not a terminal.
func terminalWidth(w io.Writer) int {
	columns, _, _ := term.GetSize(descriptorOf(w)) // 0 after an error
	return columns
}

const columnGap = 2 // spaces between columns

// breakPatterns define where a cell may wrap, in order of preference: between words, and then
// between path segments. IDs and amounts of money are never split, so that users can copy them.
var breakPatterns = []*regexp.Regexp{regexp.MustCompile(`(?:[A-Z]{3} [−0-9])?[^ ]* *`), regexp.MustCompile(`(?:[A-Z]{3} [−0-9])?[^ /]*[ /]*`)}

// wrapTable wraps cells, starting with the widest columns, until the table fits in width. It
// returns the lines of each row.
func wrapTable(rows [][]string, width int) (out [][][]string) {
	if width == 0 {
		for _, cells := range rows {
			out = append(out, [][]string{cells})
		}
		return out
	}
	var columns []int
	for _, parts := range breakPatterns {
		var fits bool
		columns, fits = fitColumns(rows, width, parts)
		if fits {
			return wrapCells(rows, columns, parts)
		}
	}
	return wrapCells(rows, columns, breakPatterns[len(breakPatterns)-1])
}

// Fits reports whether the page's current table can be wrapped to its width.
func (p *Page) Fits() bool {
	if p.Width == 0 {
		return true
	}
	_, fits := fitColumns(p.Rows, p.Width, breakPatterns[len(breakPatterns)-1])
	return fits
}

// fitColumns computes the column widths, and reports whether the table then fits in width.
func fitColumns(rows [][]string, width int, parts *regexp.Regexp) (columns []int, fits bool) {
	var minWidths []int
	for _, cells := range rows {
		for i, cell := range cells {
			if i == len(columns) {
				columns, minWidths = append(columns, 0), append(minWidths, 0)
			}
			columns[i] = max(columns[i], textWidth(cell))
			for _, part := range parts.FindAllString(cell, -1) {
				minWidths[i] = max(minWidths[i], visibleWidth(part))
			}
		}
	}
	excess := -width - columnGap
	for _, c := range columns {
		excess += c + columnGap
	}
	for ; excess > 0; excess-- {
		widest := -1
		for i, c := range columns {
			if c > minWidths[i] && (widest < 0 || c > columns[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return columns, false
		}
		columns[widest]--
	}
	return columns, true
}

// visibleWidth is like [textWidth], but ignores trailing spaces.
func visibleWidth(text string) int { return textWidth(strings.TrimRight(text, " ")) }

// textWidth returns the number of columns that text occupies on a terminal. Unlike the library's
// default, it ignores the locale, so that a table is the same for every user.
var textWidth = (&runewidth.Condition{StrictEmojiNeutral: true}).StringWidth

// wrapCells wraps each cell that is wider than its column, adding extra lines for the text that does
// not fit.
func wrapCells(rows [][]string, columns []int, parts *regexp.Regexp) (out [][][]string) {
	for _, cells := range rows {
		lines := [][]string{make([]string, len(cells))}
		for i, cell := range cells {
			at := 0
			for _, part := range parts.FindAllString(cell, -1) {
				if line := lines[at][i]; line != "" && visibleWidth(line+part) > columns[i] {
					at++
					if at == len(lines) {
						lines = append(lines, make([]string, len(cells)))
					}
				}
				lines[at][i] += part
			}
		}
		for _, line := range lines {
			for i := range line {
				line[i] = strings.TrimRight(line[i], " ")
			}
		}
		out = append(out, lines)
	}
	return out
}
