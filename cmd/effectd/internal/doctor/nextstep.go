package doctor

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/events/base/hint"
)

// A nextStep is the text of [Diagnosis.Do] in parts. Each is a string, a [hint.Command] or an
// [unrelatedCommand].
type nextStep []any

// An unrelatedCommand does not act on the examined ledger, so it must not get the caller's flags.
type unrelatedCommand struct{ hint.Command }

// setNext replaces the next step with the concatenation of the parts.
func (d *Diagnosis) setNext(parts ...any) {
	d.Do, d.next = "", nil
	for _, part := range parts {
		d.Do += fmt.Sprint(part)
		if _, isText := part.(string); !isText {
			d.next = (*nextStep)(&parts)
		}
	}
}

// A flagAdder adds the caller's flags to a command, or to the commands in a text from the node.
type flagAdder interface {
	Suggest(hint.Command) string
	AddInheritedFlags(text string) string
}

// WithFlags returns the diagnosis with the caller's flags in the commands that it suggests.
func (d Diagnosis) WithFlags(caller flagAdder) Diagnosis {
	if d.Cause != "" { // a remedy has all of its flags
		return d
	}
	if d.Verdict != OK {
		d.Says = caller.AddInheritedFlags(d.Says)
	}
	if d.next == nil {
		d.Do = caller.AddInheritedFlags(d.Do)
		return d
	}
	var do strings.Builder
	for _, part := range *d.next {
		if c, isCommand := part.(hint.Command); isCommand {
			part = caller.Suggest(c)
		}
		fmt.Fprint(&do, part)
	}
	d.Do = do.String()
	return d
}
