package console

import (
	"encoding/json/v2"
	"html/template"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A toolCall is the call of a guarded or wrapped tool, as a page shows it.
type toolCall struct {
	*words.ToolCall
	Rows []fieldRow // the short arguments
	// HidesArguments is set if the operation does not expose the arguments.
	HidesArguments bool
}

// newToolCall returns nil unless x is a tool call whose payload the user may see.
func (v *userRequest) newToolCall(x *wire.Effect, payload events.Raw) *toolCall {
	if x.Tool == "" || len(payload) == 0 {
		return nil
	}
	c := words.NewToolCall(payload, x.Guarded)
	o := v.state().Operation(x.Operation, x.Version)
	return &toolCall{c, v.withAmounts(x, escapeFields(c.Fields)), o != nil && !slices.Contains(o.Contract.Exposes, "arguments")}
}

// An effectName names an effect in a heading or a row.
type effectName struct{ Action, Object string }

// nameEffect returns the operation and the resource. For a tool call, it returns the tool instead,
// and omits a resource that adds nothing.
func nameEffect(x *wire.Effect) effectName {
	switch {
	case x.Tool == "":
		return effectName{string(x.Operation), x.Resource}
	case x.Guarded || x.Resource == "tool/"+string(x.Operation):
		return effectName{Action: x.Tool}
	}
	return effectName{x.Tool, x.Resource}
}

func (n effectName) String() string { return strings.TrimSpace(n.Action + " " + n.Object) }

// hasAmount reports whether a row states an amount for x. A tool call usually has none.
func hasAmount(x *wire.Effect) bool {
	isFreeCall := x.Tool != "" && len(x.MaxCost) == 0
	return x.Operation != "" && !isFreeCall
}

var (
	diffElements  = map[string]string{"-": "del", "+": "ins", " ": "span"}
	escapePattern = regexp.MustCompile(`\\u\{[0-9a-f]+\}`)
)

// renderLines returns the content of a <pre> element. The style sheet draws the marks of a diff in a
// margin that no text can reach.
func renderLines(lines []words.TextLine) template.HTML {
	var out strings.Builder
	for _, line := range lines {
		text := renderLine(line.Text) + "\n"
		if element := diffElements[line.Mark]; element != "" {
			text = "<" + element + ">" + text + "</" + element + ">"
		}
		out.WriteString(text)
	}
	return template.HTML(out.String()) //nolint:gosec // renderLine escapes the text
}

// renderLine escapes a line of code, and marks its tabs, trailing spaces and invisible characters.
func renderLine(line string) string {
	trimmed := strings.TrimRight(line, " ")
	parts := strings.Split(trimmed, "\t")
	for i, part := range parts {
		legible := policy.Legible(part)
		parts[i] = string(markLookalikes(legible))
		if legible != part {
			parts[i] = escapePattern.ReplaceAllString(parts[i], "<mark>$0</mark>")
		}
	}
	text := strings.Join(parts, "<i>\t</i>")
	if trimmed != line {
		text += "<u>" + line[len(trimmed):] + "</u>"
	}
	return text
}

// allowFlags are the values of --allow that stop the approvals for one tool.
type allowFlags struct{ InFile, InEntry string }

// plainName matches the names that mean only themselves to --allow, and to a shell within quotes.
var plainName = regexp.MustCompile(`^\w[\w .:@-]*$`)

// Allow returns nil if --allow would not have spared this approval.
func (a *approval) Allow() *allowFlags {
	p := a.Pending
	if !p.Guarded || p.Operation != wire.GuardOperation || len(p.Earlier) > 0 || p.Lifts != nil {
		return nil
	}
	var c wire.GuardedCall
	if json.Unmarshal(p.Exposed, &c) != nil || !plainName.MatchString(c.Server) || !plainName.MatchString(c.Tool) {
		return nil
	}
	both := c.Server + "/" + c.Tool
	if strings.Contains(both, " ") {
		both = "'" + both + "'"
	}
	return &allowFlags{both, c.Tool}
}

// isToolError reports whether x is a guarded call whose tool returned an error, which raises no alarm.
func isToolError(x *wire.Effect) bool { return x.Guarded && x.Advice == wire.AdviceCheckFirst }
