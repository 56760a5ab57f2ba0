package main

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// singleLineJSON holds the options for encoding JSON deterministically on a single line, which
// matches the encoding that the wire protocol uses.
var singleLineJSON = json.JoinOptions(json.Deterministic(true), jsontext.Multiline(false))

// printJSON prints v, a wire protocol object, as a single line of JSON (invariant M2).
func (e *env) printJSON(v any) {
	text, err := json.Marshal(v, singleLineJSON)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", v, err)) // a programming error
	}
	e.printf("%s", text)
}

// show prints v as JSON if --json is set. Otherwise it calls the given function to print a table.
func (e *env) show(v any, table func(*page)) {
	if e.json {
		e.printJSON(v)
		return
	}
	e.printPage(table)
}

// printPage calls write to fill in a new page, and then prints the page to standard output with its
// columns aligned.
func (e *env) printPage(write func(*page)) { e.writePage(e.out, write) }

// notePage is like [env.printPage] for standard error.
func (e *env) notePage(write func(*page)) { e.writePage(e.err, write) }

func (e *env) writePage(w io.Writer, write func(*page)) {
	p := e.newPage(w)
	write(p)
	p.flush()
}

// printf prints a formatted line to standard output. It ignores write errors, because the
// [errorRecordingWriter] that wraps standard output records them.
func (e *env) printf(format string, args ...any) { _, _ = fmt.Fprintf(e.out, format+"\n", args...) }

// note prints a human-readable message to standard error (invariant M3). If the message suggests an
// effectd command, note adds the current command's connection flags to the suggestion.
func (e *env) note(format string, args ...any) {
	text := e.addInheritedFlags(fmt.Sprintf(format, args...))
	if e.hasColor(e.err) {
		text = colorNote(text)
	}
	_, _ = io.WriteString(e.err, text+"\n")
}

// An errorRecordingWriter wraps standard output and records the first write error, so that the exit
// code can report the failure.
type errorRecordingWriter struct {
	w   io.Writer
	err error
}

// isOutputBroken reports whether a write to standard output has failed.
func (e *env) isOutputBroken() bool {
	s, ok := e.out.(*errorRecordingWriter)
	return ok && s.err != nil
}

func (s *errorRecordingWriter) Write(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.w.Write(p)
	s.err = err
	return n, err
}

// A page prints aligned tables and name-value lists. On a terminal, cells are wrapped to fit the
// terminal's width where possible.
type page struct {
	out      io.Writer
	width    int // 0 means unlimited
	rows     [][]string
	addFlags func(string) string // optional; see [env.addInheritedFlags]
	units    func() words.Units  // optional; see [env.units]
	// operations is optional. It returns the registered operations, or nil if they cannot be listed.
	operations func() []wire.Operation
	hasColor   bool
}

func newPage(w io.Writer) *page { return &page{out: w, width: terminalWidth(w)} }

// newPage returns a page that uses the command's connection flags, currencies and colors.
func (e *env) newPage(w io.Writer) *page {
	p := newPage(w)
	p.addFlags, p.units, p.hasColor = e.addInheritedFlags, e.units, e.hasColor(w)
	p.operations = sync.OnceValue(e.lookUpOperations)
	return p
}

// row adds a row to the current table. Empty cells at the end of the row are dropped, so the line
// is not padded with trailing spaces.
func (p *page) row(cells ...string) {
	for i, c := range cells {
		cells[i] = sanitize(c)
	}
	p.rows = append(p.rows, cells)
}

// field adds a name and its value, unless the value is empty.
func (p *page) field(name, value string) {
	if value != "" {
		p.row(name, value)
	}
}

// line flushes the current table and prints text on a separate line.
func (p *page) line(text string) {
	p.flush()
	_, _ = io.WriteString(p.out, sanitize(text)+"\n")
}

// addConnectionFlags returns text with the current command's connection flags added to every
// effectd command that the text suggests.
func (p *page) addConnectionFlags(text string) string {
	if p.addFlags == nil {
		return text
	}
	return p.addFlags(text)
}

// flush prints the current table and starts a new one.
func (p *page) flush() {
	wrapped := wrapTable(p.rows, p.width)
	var columns []int
	for _, lines := range wrapped {
		for _, cells := range lines {
			for i, cell := range cells {
				if i == len(columns) {
					columns = append(columns, 0)
				}
				// The last text of a line needs no padding, but wrapped text must stay in its column.
				if len(lines) > 1 || strings.Join(cells[i+1:], "") != "" {
					columns[i] = max(columns[i], textWidth(cell))
				}
			}
		}
	}
	var out strings.Builder
	for row, lines := range wrapped {
		for _, cells := range lines {
			padding := 0
			for i, cell := range cells {
				if cell != "" {
					s := plain
					if p.hasColor {
						s = cellStyle(p.rows, row, i)
					}
					out.WriteString(strings.Repeat(" ", padding) + s.apply(cell))
					padding = 0
				}
				padding += columns[i] - textWidth(cell) + columnGap
			}
			out.WriteByte('\n')
		}
	}
	if out.Len() > 0 {
		_, _ = io.WriteString(p.out, out.String())
	}
	p.rows = nil
}

// sanitize escapes untrusted text, so that it cannot control the terminal, break columns, change
// the reading direction or imitate other text.
func sanitize(s string) string { return policy.Legible(s) }
