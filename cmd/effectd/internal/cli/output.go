package cli

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/wire"
)

// SingleLineJSON holds the options for encoding JSON deterministically on a single line, which
// matches the encoding that the wire protocol uses.
var SingleLineJSON = json.JoinOptions(json.Deterministic(true), jsontext.Multiline(false))

// PrintJSON prints v, a wire protocol object, as a single line of JSON (invariant M2).
func (e *Env) PrintJSON(v any) {
	text, err := json.Marshal(v, SingleLineJSON)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", v, err)) // a programming error
	}
	e.Printf("%s", text)
}

// Show prints v as JSON if --json is set. Otherwise it calls the given function to print a table.
func (e *Env) Show(v any, table func(*Page)) {
	if e.JSON {
		e.PrintJSON(v)
		return
	}
	e.PrintPage(table)
}

// PrintPage calls write to fill in a new page, and then prints the page to standard output with its
// columns aligned.
func (e *Env) PrintPage(write func(*Page)) { e.writePage(e.Out, write) }

// NotePage is like [Env.PrintPage] for standard error.
func (e *Env) NotePage(write func(*Page)) { e.writePage(e.Err, write) }

func (e *Env) writePage(w io.Writer, write func(*Page)) {
	p := e.NewPage(w)
	write(p)
	p.Flush()
}

// Printf prints a formatted line to standard output. It ignores write errors, because the
// [ErrorRecordingWriter] that wraps standard output records them.
func (e *Env) Printf(format string, args ...any) { _, _ = fmt.Fprintf(e.Out, format+"\n", args...) }

// Note prints a human-readable message to standard error (invariant M3). It adds the connection flags
// to each argument that is a hint.Command, and to the commands in other text.
func (e *Env) Note(format string, args ...any) {
	text := e.AddInheritedFlags(e.Sprintf(format, args...))
	if e.hasColor(e.Err) {
		text = colorNote(text)
	}
	_, _ = io.WriteString(e.Err, text+"\n")
}

// NoteEach calls [Env.Note] for each of the untrusted texts, for which format has one %s.
func (e *Env) NoteEach(format string, texts []string) {
	for _, text := range texts {
		e.Note(format, Sanitize(text))
	}
}

// An ErrorRecordingWriter wraps standard output and records the first write error, so that the exit
// code can report the failure.
type ErrorRecordingWriter struct {
	W   io.Writer
	err error
}

// IsOutputBroken reports whether a write to standard output has failed.
func (e *Env) IsOutputBroken() bool {
	s, ok := e.Out.(*ErrorRecordingWriter)
	return ok && s.err != nil
}

// SyncOutput writes standard output to the disk if it is a regular file. It may be called during a write.
func (e *Env) SyncOutput() error {
	file := e.outputFile()
	if file == nil {
		return nil
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return err
	}
	return file.Sync()
}

// IsOutputPipe reports whether standard output is a pipe.
func (e *Env) IsOutputPipe() bool {
	info, err := e.outputFile().Stat() // fails for nil
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// outputFile returns standard output, or nil if that is not a file.
func (e *Env) outputFile() *os.File {
	out := e.Out
	if s, ok := out.(*ErrorRecordingWriter); ok {
		out = s.W
	}
	file, _ := out.(*os.File)
	return file
}

func (s *ErrorRecordingWriter) Write(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.W.Write(p)
	s.err = err
	return n, err
}

// A Page prints aligned tables and name-value lists. On a terminal, cells are wrapped to fit the
// terminal's width where possible.
type Page struct {
	Out   io.Writer
	Width int // 0 means unlimited
	Rows  [][]string
	env   *Env               // optional; has the connection flags
	Units func() words.Units // optional; see [Env.Units]
	// Operations is optional. It returns the registered operations, or nil if they cannot be listed.
	Operations func() []wire.Operation
	hasColor   bool
}

// NewPage returns a page without connection flags, currencies or colors.
func NewPage(w io.Writer) *Page { return &Page{Out: w, Width: terminalWidth(w)} }

// NewPage returns a page that uses the command's connection flags, currencies and colors.
func (e *Env) NewPage(w io.Writer) *Page {
	p := NewPage(w)
	p.env, p.Units, p.hasColor = e, e.Units, e.hasColor(w)
	p.Operations = sync.OnceValue(e.lookUpOperations)
	return p
}

// Row adds a row to the current table. Empty cells at the end of the row are dropped, so the line
// is not padded with trailing spaces.
func (p *Page) Row(cells ...string) {
	for i, c := range cells {
		cells[i] = Sanitize(c)
	}
	p.Rows = append(p.Rows, cells)
}

// Field adds a name and its value, unless the value is empty.
func (p *Page) Field(name, value string) {
	if value != "" {
		p.Row(name, value)
	}
}

// Message is like [Page.Field], for the ledger's own words. Without the connection flags, a command in them
// would act on another ledger.
func (p *Page) Message(name, text string) { p.Field(name, p.AddConnectionFlags(text)) }

// Line flushes the current table and prints text on a separate line.
func (p *Page) Line(text string) {
	p.Flush()
	_, _ = io.WriteString(p.Out, Sanitize(text)+"\n")
}

// AddConnectionFlags returns text with the current command's connection flags added to every
// effectd command that the text suggests.
func (p *Page) AddConnectionFlags(text string) string {
	if p.env == nil {
		return text
	}
	return p.env.AddInheritedFlags(text)
}

// Flush prints the current table and starts a new one.
func (p *Page) Flush() {
	wrapped := wrapTable(p.Rows, p.Width)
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
						s = cellStyle(p.Rows, row, i)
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
		_, _ = io.WriteString(p.Out, out.String())
	}
	p.Rows = nil
}

// Sanitize escapes untrusted text, so that it cannot control the terminal, break columns, change
// the reading direction or imitate other text.
func Sanitize(s string) string { return policy.Legible(s) }

// CheckCSV returns an error if both --csv and --json are set.
func CheckCSV(e *Env, csv bool) error {
	if csv && e.JSON {
		return clierr.Usage("--csv and --json cannot be combined", "choose one format")
	}
	return nil
}
