// Package table reads CSV and TSV files as spreadsheets and banks save them, and JSON Lines.
//
// Invariants:
//
//	T1  A file is read once, so its digest and every pass over its rows describe the same bytes.
//	T2  A cell is text until the caller asks for a number, so leading zeros survive.
//	T3  An amount is exact. It is never rounded, and it is refused if it has two readings.
//	T4  Every row below the header is returned or reported, unless it is empty or repeats the header.
//	T5  An encoding is never guessed. Bytes that it cannot decode refuse the file.
package table

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// The limits of a file.
const (
	MaxBytes   = 64 << 20
	MaxRows    = 250_000
	maxColumns = 1024
)

// ErrShortRow is wrapped by the error for a row whose number of cells does not fit the header.
var ErrShortRow = errors.New("the row does not fit the header")

// An Error is a fault in a file. Line is 0 if the fault concerns the whole file.
type Error struct {
	File string
	Line int
	Err  error
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return fmt.Sprintf("%s: %v", e.File, e.Err)
	}
	return fmt.Sprintf("%s, line %d: %v", e.File, e.Line, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// A File is a table. It keeps the text in memory, and parses the rows again in each pass.
type File struct {
	Name       string
	Digest     string // "sha256:" and the hash of the file as it was saved
	Columns    []string
	HeaderLine int // 0 for JSON Lines
	// Unterminated is set if a CSV file lacks the final line break, so its last cell may be cut off.
	Unterminated bool

	text      []byte // UTF-8, starting at the header
	separator rune   // 0 for JSON Lines
	saved     []byte // nil unless the file is recoded
}

// A Row has one cell for each column, without the spaces around it.
type Row struct {
	Line  int // where the row starts
	Cells []string
	// Excess has the cells beyond the last column, in a row that does not fit the header.
	Excess []string
	// JSON has the values of a row of JSON Lines, with nil for an absent member. It is nil for CSV.
	JSON [][]byte
	// Unterminated is set if no line break follows the row, so its last cell may be cut off.
	Unterminated bool
}

// Open is like [Read] for a path. It refuses a file above [MaxBytes] without reading it.
func Open(path string, e Encoding, wanted ...string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	return read(path, file, info.Size(), e, wanted)
}

// Read reads a table. Its header is the first row that has all wanted columns. Empty names in wanted
// are ignored, and each of the others can be a list for [File.ColumnList].
func Read(name string, r io.Reader, e Encoding, wanted ...string) (*File, error) {
	return read(name, r, 0, e, wanted)
}

func read(name string, r io.Reader, size int64, e Encoding, wanted []string) (*File, error) {
	f := &File{Name: name}
	tooLarge := f.Errorf(0, "the file is larger than the limit of %d MiB; split it, or remove unused columns", MaxBytes>>20)
	if size > MaxBytes {
		return nil, tooLarge
	}
	saved := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	if _, err := saved.ReadFrom(io.LimitReader(r, MaxBytes+1)); err != nil {
		return nil, err
	}
	if saved.Len() > MaxBytes {
		return nil, tooLarge
	}
	f.Digest = fmt.Sprintf("sha256:%x", sha256.Sum256(saved.Bytes()))
	if err := f.decode(saved.Bytes(), e); err != nil {
		return nil, err
	}
	wanted = slices.DeleteFunc(slices.Clone(wanted), isEmpty)
	if err := f.findColumns(wanted); err != nil {
		return nil, err
	}
	for _, name := range wanted {
		if _, err := f.ColumnList(name); err != nil {
			return nil, err
		}
	}
	if f.hasTooManyRows() {
		return nil, f.Errorf(0, "the file has more than the limit of %d rows; split it", MaxRows)
	}
	return f, nil
}

func (f *File) findColumns(wanted []string) error {
	start := bytes.TrimSpace(f.text)
	switch {
	case len(start) == 0:
		return f.Errorf(0, "the file is empty; save or export it again")
	case start[0] == '{':
		return f.findMembers()
	}
	return f.findHeader(wanted)
}

func (f *File) hasTooManyRows() bool {
	if bytes.Count(f.text, newline) < MaxRows {
		return false
	}
	n := 0
	for range f.Rows() { //nolint:errcheck // the caller's own pass reports them
		n++
		if n > MaxRows {
			return true
		}
	}
	return false
}

// Rows returns the rows in order. It continues after an error that wraps [ErrShortRow], and ends
// after any other.
func (f *File) Rows() iter.Seq2[Row, error] {
	if f.separator == 0 {
		return f.readObjects
	}
	return f.readRecords
}

// Errorf returns an [Error] for a line of the file.
func (f *File) Errorf(line int, format string, args ...any) error {
	return &Error{f.Name, line, fmt.Errorf(format, args...)}
}

// Has reports whether at least one column has the name, in the sense of [File.Column].
func (f *File) Has(name string) bool { return slices.ContainsFunc(f.Columns, isNamed(name)) }

// Column returns the index of the only column with the name. Letter case, spaces, hyphens and
// underscores are ignored.
func (f *File) Column(name string) (int, error) {
	i := slices.IndexFunc(f.Columns, isNamed(name))
	if i < 0 {
		return 0, f.Errorf(f.HeaderLine, "there is no column %q; the columns are %.40q", name, f.Columns)
	}
	if slices.ContainsFunc(f.Columns[i+1:], isNamed(name)) {
		return 0, f.Errorf(f.HeaderLine, "more than one column is named %q; rename the others", name)
	}
	return i, nil
}

func isNamed(name string) func(string) bool {
	name = foldName(name)
	return func(column string) bool { return foldName(column) == name }
}

func foldName(name string) string {
	return strings.Map(func(r rune) rune {
		if isBlank(r) || r == '_' || r == '-' {
			return -1
		}
		return unicode.ToLower(r)
	}, norm.NFC.String(name))
}
