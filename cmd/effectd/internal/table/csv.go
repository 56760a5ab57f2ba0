package table

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
)

// maxTitleLines is the number of lines in which the header is looked for.
const maxTitleLines = 100

// A header is a line that may be the header, split at one of the separators.
type header struct {
	line, offset int
	separator    rune
	cells        []string
	above        []byte // the previous line
	found        int    // the number of wanted columns that it has
}

func (h header) isBetterThan(earlier header) bool {
	if h.found != earlier.found {
		return h.found > earlier.found
	}
	// A single cell can be a title, even if it equals the name of a wanted column.
	if h.line == earlier.line || countFilled(earlier.cells) <= 1 {
		return countFilled(h.cells) > countFilled(earlier.cells)
	}
	return false
}

// findHeader selects the line and the separator that yield the most wanted columns.
func (f *File) findHeader(wanted []string) error {
	var best, h header
	widestNames := 0
	for line := range bytes.Lines(f.text) {
		h.line++
		if h.line > maxTitleLines {
			break
		}
		for _, h.separator = range ",;\t|" {
			h.cells, h.found = splitFirst(f.text[h.offset:], h.separator), 0
			for _, list := range wanted {
				for _, name := range splitNames(list, h.cells) {
					if slices.ContainsFunc(h.cells, isNamed(name)) {
						h.found += 1 + strings.Count(name, ",")
					}
				}
			}
			if !strings.ContainsAny(strings.Join(h.cells, ""), "0123456789") {
				widestNames = max(widestNames, countFilled(h.cells))
			}
			if h.isBetterThan(best) {
				best = h
			}
		}
		h.offset, h.above = h.offset+len(line), line
	}
	if best.line == 0 {
		return f.Errorf(0, "there is no header in the first %d lines; add a row that names the columns", maxTitleLines)
	}
	if best.found == 0 && len(wanted) > 0 && widestNames < countFilled(best.cells) && slices.ContainsFunc(best.cells, IsAmount) {
		return f.Errorf(best.line, "the file seems to have no header, because this line holds values; add a first line that names the columns, "+
			"including %q", wanted)
	}
	if best.isBelowRow() {
		return f.Errorf(best.line, "the header is below a row of the table, perhaps after sorting; move the header to the top, or "+
			"put an empty line between it and the title")
	}
	f.text, f.separator, f.Columns, f.HeaderLine = f.text[best.offset:], best.separator, best.cells, best.line
	f.Unterminated = !bytes.ContainsAny(f.text[len(f.text)-1:], "\r\n\"")
	return nil
}

// isBelowRow reports whether the previous line is as full as the header, which a title is not.
func (h header) isBelowRow() bool {
	above := splitFirst(h.above, h.separator)
	return len(above) == len(h.cells) && countFilled(above) >= max(2, countFilled(h.cells)) && slices.ContainsFunc(above, IsAmount)
}

func newReader(text []byte, separator rune) *csv.Reader {
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace = separator, -1, separator != '\t'
	return r
}

// splitFirst returns the cells of the row that starts on the first line, or nil if there is none.
func splitFirst(text []byte, separator rune) []string {
	if first, _, _ := bytes.Cut(text, newline); len(bytes.TrimSpace(first)) == 0 {
		return nil
	}
	cells, _, _ := readRecord(newReader(text, separator), text)
	return cells
}

// readRecord returns the next record of text, and its line. It accepts a quotation mark inside an
// unquoted cell, but not an unclosed one, which would swallow the following rows.
func readRecord(r *csv.Reader, text []byte) (cells []string, line int, err error) {
	start := r.InputOffset()
	cells, err = r.Read()
	if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
		line = syntax.StartLine
	} else if err == nil {
		line, _ = r.FieldPos(0)
	}
	if errors.Is(err, csv.ErrBareQuote) {
		lenient := newReader(slices.Concat(text[start:r.InputOffset()], newline), r.Comma)
		lenient.LazyQuotes = true
		if cells, err = lenient.Read(); err == nil && strings.HasSuffix(cells[len(cells)-1], "\n") {
			err = csv.ErrQuote
		}
	}
	if err != nil {
		return nil, line, err
	}
	for i := range cells {
		cells[i] = cleanCell(cells[i])
	}
	return cells, line, nil
}

func (f *File) readRecords(yield func(Row, error) bool) {
	r, columns := newReader(f.text, f.separator), len(f.Columns)
	named := columns
	for named > 0 && f.Columns[named-1] == "" {
		named--
	}
	// Some banks end only the header, or every other row, with a separator. The rows must still agree
	// with each other, because an unquoted 1,234 also adds a cell.
	width := 0
	for {
		cells, line, err := readRecord(r, f.text)
		if errors.Is(err, io.EOF) {
			return
		}
		row := Row{Line: line + f.HeaderLine - 1, Cells: make([]string, columns)}
		if err != nil {
			yield(row, f.Errorf(row.Line, "a quoted cell does not end properly, so the file may be cut off; save or export it again"))
			return
		}
		if countFilled(cells) == 0 || slices.Equal(cells, f.Columns) {
			continue
		}
		row.Unterminated = f.Unterminated && r.InputOffset() == int64(len(f.text))
		excess := cells[copy(row.Cells, cells):]
		fits := len(cells) >= named && countFilled(excess) == 0
		if fits && width == 0 {
			width = len(cells)
		}
		remedy := "remove the line if it is a balance, a note or the continuation of a row, or check whether a cell is missing or contains an unquoted %q"
		if row.Unterminated {
			remedy = "check whether the file is cut off, the line is a note, or a cell contains an unquoted %q"
		}
		if !fits {
			row.Excess = excess
			err = f.Errorf(row.Line, "%w: the number of cells is %d instead of %d; "+remedy, ErrShortRow, len(cells), columns, f.separator)
		} else if len(cells) != width {
			err = f.Errorf(row.Line, "%w: it has %d cells, and the first row has %d; "+remedy, ErrShortRow, len(cells), width, f.separator)
		}
		if !yield(row, err) {
			return
		}
	}
}
