package words

import (
	"encoding/json/v2"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff/lcs"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A ToolCall is the call of an MCP tool, arranged for a person to judge. Every argument appears in
// full, in either Fields or Blocks. No string is escaped.
type ToolCall struct {
	Place  []Field // the directory, roots and URL of a guarded call
	Fields []Field // the short arguments, with the top-level ones first
	Blocks []TextBlock
	// LacksArguments is set if the log has only the digest of a guarded call's arguments.
	LacksArguments bool
}

// A TextBlock is a long argument, or the diff between two arguments.
type TextBlock struct {
	Label string
	Lines []TextLine
}

// A TextLine is one line of a [TextBlock], without its line feed.
type TextLine struct {
	Mark string // "-", "+" or " " in a diff, and otherwise empty
	Text string
}

// NewToolCall arranges the exposed fields of a wrapped or guarded call.
func NewToolCall(exposed events.Raw, isGuarded bool) *ToolCall {
	c := &ToolCall{}
	var g wire.GuardedCall
	if isGuarded && json.Unmarshal(exposed, &g, json.RejectUnknownMembers(true)) == nil {
		c.Place, c.LacksArguments, exposed = placeOf(g), g.Arguments == "", events.Raw(g.Arguments)
	}
	all := Fields(exposed)
	diffs := findDiffs(all)
	var nested []Field
	for _, f := range all {
		switch diff, isPaired := diffs[f.Label]; {
		case diff != nil:
			c.Blocks = append(c.Blocks, *diff)
		case isPaired:
		case !isShort(f.Value):
			c.Blocks = append(c.Blocks, TextBlock{f.Label, appendLines(nil, "", strings.Split(f.Value, "\n"))})
		case strings.Contains(f.Label, "."):
			nested = append(nested, f)
		default:
			c.Fields = append(c.Fields, f)
		}
	}
	c.Fields = append(c.Fields, nested...)
	return c
}

func placeOf(g wire.GuardedCall) []Field {
	all := []Field{{Label: "remote server", Value: g.URL}, {Label: "directory", Value: g.Directory}}
	for _, root := range g.Roots {
		all = append(all, Field{Label: "root", Value: root})
	}
	return slices.DeleteFunc(all, func(f Field) bool { return f.Value == "" })
}

const maxShortRunes = 200

// isShort reports whether a value can be shown beside its label without hiding any white space.
func isShort(value string) bool {
	return utf8.RuneCountInString(value) <= maxShortRunes && !strings.ContainsAny(value, "\n\t") && strings.Trim(value, " ") == value
}

// oldLabel matches labels such as edits[0].oldText, old_string and search.
var oldLabel = regexp.MustCompile(`^(.*\.)?(old|search|find)([A-Z_-][^.]*)?$`)

// findDiffs maps the label of each old text to its diff, and the label of the new text to nil.
func findDiffs(all []Field) map[string]*TextBlock {
	texts := map[string]string{}
	for _, f := range all {
		if !f.IsJSON {
			texts[f.Label] = f.Value
		} else if f.Value == `""` {
			texts[f.Label] = ""
		}
	}
	diffs := map[string]*TextBlock{}
	for label, before := range texts {
		parts := oldLabel.FindStringSubmatch(label)
		if parts == nil {
			continue
		}
		parent, name := parts[1], "replace"+parts[3]
		if parts[2] == "old" {
			name = "new" + parts[3]
		}
		if after, ok := texts[parent+name]; ok {
			diffs[label], diffs[parent+name] = &TextBlock{label + " → " + name, diffLines(before, after)}, nil
		}
	}
	return diffs
}

// diffLines returns every line of both texts. The search has a fixed depth, so very different texts
// give a longer diff instead of taking longer.
func diffLines(before, after string) (all []TextLine) {
	a, b := splitLines(before), splitLines(after)
	done := 0
	for _, d := range lcs.DiffLines(a, b) {
		all = appendLines(all, " ", a[done:d.Start])
		all = appendLines(all, "-", a[d.Start:d.End])
		all, done = appendLines(all, "+", b[d.ReplStart:d.ReplEnd]), d.End
	}
	return appendLines(all, " ", a[done:])
}

func splitLines(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

func appendLines(all []TextLine, mark string, texts []string) []TextLine {
	for _, text := range texts {
		all = append(all, TextLine{mark, text})
	}
	return all
}

// Summary returns the short arguments on one line or, if there are none, the first block. Names and
// paths come before prose, so that they survive truncation.
func (c *ToolCall) Summary() string {
	var parts, prose []string
	for _, f := range c.Fields {
		if strings.Contains(f.Value, " ") {
			prose = append(prose, f.Label+" "+f.Value)
		} else {
			parts = append(parts, f.Label+" "+f.Value)
		}
	}
	parts = append(parts, prose...)
	if len(parts) > 0 || len(c.Blocks) == 0 {
		return strings.Join(parts, ", ")
	}
	for _, line := range c.Blocks[0].Lines {
		parts = append(parts, strings.TrimSpace(line.Mark+line.Text))
	}
	return c.Blocks[0].Label + " " + strings.Join(parts, " ")
}

// Text returns all labels and values, for [Lookalikes] to search.
func (c *ToolCall) Text() string {
	var parts []string
	for _, f := range slices.Concat(c.Place, c.Fields) {
		parts = append(parts, f.Label, f.Value)
	}
	for _, b := range c.Blocks {
		parts = append(parts, b.Label)
		for _, line := range b.Lines {
			parts = append(parts, line.Text)
		}
	}
	return strings.Join(parts, " ")
}
