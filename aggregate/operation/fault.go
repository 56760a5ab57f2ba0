package operation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Fault is one error in a contract's source.
type Fault struct {
	File    string
	Line    int    // 1-based
	Column  int    // 1-based
	Key     string // such as "adapter.url" or "outcomes[1].when"; empty for the whole file
	Message string
}

func (f Fault) String() string {
	where := fmt.Sprintf("%s:%d:%d: ", f.File, f.Line, f.Column)
	if f.Key != "" {
		where += f.Key + ": "
	}
	return where + f.Message
}

// Faults is the error type of [Compile]. It lists every error in source order.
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
	proposed bool // the contract is not registered yet
	format   int  // format of the log in which the contract is or will be registered
	decimals bool // the schema uses the type "number"
	required requirements
	refs     []*node // `format` keywords with the value "effect-ref"
	// acceptedOnly is true for an exec adapter without adapter.guarantees. The output of such a
	// program cannot prove that the effect has completed.
	acceptedOnly bool
	inputSchema  *node
	send         *request // the adapter's request, once it is parsed
	secretUses   []secretUse
	warnings     []Doubt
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
	c.sortFaults()
	return c.faults
}

func (c *compiler) sortFaults() {
	slices.SortStableFunc(c.faults, func(a, b Fault) int {
		return cmp.Or(a.Line-b.Line, a.Column-b.Column, strings.Compare(a.Key, b.Key))
	})
}
