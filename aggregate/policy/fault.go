package policy

import (
	"fmt"
	"slices"
	"strings"
)

// A Fault is one error in a policy file.
type Fault struct {
	Line int // 1-based; 0 if the error concerns the whole file
	Says string
}

// Faults is the error type for an invalid policy file. It lists every error in source order.
type Faults []Fault

// Error returns the errors, one per line.
func (f Faults) Error() string {
	return f.join(func(line int) string {
		if line == 0 {
			return ""
		}
		return fmt.Sprintf("line %d: ", line)
	})
}

// In returns an error that lists the faults, each prefixed with the file name and line number, as
// in "policy.cedar:3: …".
func (f Faults) In(file string) error {
	return fileError(f.join(func(line int) string {
		if line == 0 {
			return file + ": "
		}
		return fmt.Sprintf("%s:%d: ", file, line)
	}))
}

type fileError string

func (e fileError) Error() string { return string(e) }

func (f Faults) join(prefix func(line int) string) string {
	lines := make([]string, len(f))
	for i, fault := range f {
		lines[i] = prefix(fault.Line) + fault.Says
	}
	return strings.Join(lines, "\n")
}

// add appends an error unless the same error was already reported for that line.
func (f *Faults) add(line int, format string, args ...any) {
	if fault := (Fault{line, fmt.Sprintf(format, args...)}); !slices.Contains(*f, fault) {
		*f = append(*f, fault)
	}
}

// sortByLine sorts the errors by line and returns them.
func (f Faults) sortByLine() Faults {
	slices.SortStableFunc(f, func(a, b Fault) int { return a.Line - b.Line })
	return f
}
