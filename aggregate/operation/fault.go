package operation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Fault is one error in a contract's source.
type Fault struct {
	File   string
	Line   int // 1-based
	Column int // 1-based
	// path such as "adapter.url" or "outcomes[1].when"; empty if the error applies to the whole
	// file
	Key     string
	Message string
}

func (f Fault) String() string {
	where := fmt.Sprintf("%s:%d:%d: ", f.File, f.Line, f.Column)
	if f.Key != "" {
		where += f.Key + ": "
	}
	return where + f.Message
}

// Faults is the error type returned by [Compile]. It lists all of the errors in the order in which
// they appear in the source.
type Faults []Fault

func (fs Faults) Error() string {
	lines := make([]string, len(fs))
	for i, f := range fs {
		lines[i] = f.String()
	}
	return strings.Join(lines, "\n")
}

// A compiler turns a document into a [Contract] and collects errors along the way.
type compiler struct {
	file     string
	proposed bool // the contract has not been registered yet
	format   int  // format version of the log that contains, or will contain, the contract
	isExact  bool // a contract of log format 1 gets today's arithmetic
	decimals bool // the schema uses the type "number"
	contents bool // the schema uses `format`, `contentEncoding` or `contentMediaType`
	required requirements
	refs     []*node // `format` keywords with the value "effect-ref"
	// acceptedOnly is true if the contract uses an exec adapter and does not set
	// `adapter.guarantees`. In that case, the program's output can prove only that the effect was
	// accepted, not that it has completed.
	acceptedOnly bool
	inputSchema  *node
	send         *request // the adapter's request; nil until it has been parsed
	secretUses   []secretUse
	doubts       []Doubt // they do not prevent compiling
	faults       Faults
}

// errorf reports an error about n, unless n is already marked as invalid.
func (c *compiler) errorf(n *node, format string, args ...any) {
	if n.invalid {
		return
	}
	c.errorAt(n.line, n.column, n.key, format, args...)
}

func (c *compiler) errorAt(line, column int, key, format string, args ...any) {
	c.faults = append(c.faults, Fault{File: c.file, Line: line, Column: column, Key: key, Message: fmt.Sprintf(format, args...)})
}

// err returns the errors in source order, or nil.
func (c *compiler) err() error {
	if len(c.faults) == 0 {
		return nil
	}
	// A mistake explains an error at its key, such as a brace in a URL.
	for _, d := range c.doubts {
		if i := slices.IndexFunc(c.faults, func(f Fault) bool { return f.Key == d.Key }); i >= 0 && d.isMistake() {
			c.faults[i].Message = d.Says + "; " + d.Next
		}
	}
	c.sortFaults()
	return c.faults
}

func (c *compiler) sortFaults() {
	slices.SortStableFunc(c.faults, func(a, b Fault) int {
		return cmp.Or(a.Line-b.Line, a.Column-b.Column, strings.Compare(a.Key, b.Key))
	})
}
