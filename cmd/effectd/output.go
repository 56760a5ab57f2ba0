package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/aggregate/policy"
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
func (e *env) printPage(write func(*page)) {
	p := newPage(e.out)
	p.addFlags = e.addInheritedFlags
	write(p)
	p.flush()
}

// printf prints a formatted line to standard output. It ignores write errors, because the
// [errorRecordingWriter] that wraps standard output records them.
func (e *env) printf(format string, args ...any) { _, _ = fmt.Fprintf(e.out, format+"\n", args...) }

// note prints a human-readable message to standard error (invariant M3). If the message suggests an
// effectd command, note adds the current command's connection flags to the suggestion.
func (e *env) note(format string, args ...any) {
	_, _ = io.WriteString(e.err, e.addInheritedFlags(fmt.Sprintf(format, args...))+"\n")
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
}

func newPage(w io.Writer) *page { return &page{out: w, width: terminalWidth(w)} }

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
	w := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
	for _, cells := range wrapTable(p.rows, p.width) {
		for len(cells) > 1 && cells[len(cells)-1] == "" {
			cells = cells[:len(cells)-1]
		}
		_, _ = io.WriteString(w, strings.Join(cells, "\t")+"\n")
	}
	_ = w.Flush()
	p.rows = nil
}

// sanitize escapes untrusted text, so that it cannot control the terminal, break columns, change
// the reading direction or imitate other text.
func sanitize(s string) string { return policy.Legible(s) }
