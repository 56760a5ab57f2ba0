package cli

import (
	"regexp"
	"strings"
)

// A style is the parameter of an ANSI escape sequence that sets a color. Color only repeats what the
// text already states.
type style string

const (
	plain  style = ""
	bold   style = "1"
	red    style = "31"
	green  style = "32"
	yellow style = "33"
	cyan   style = "36"
)

func (s style) apply(text string) string {
	if s == plain || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// hasColor reports whether output to a stream is colored. See https://no-color.org.
func (e *Env) hasColor(stream any) bool {
	return IsTerminal(stream) && e.Getenv("NO_COLOR") == "" && e.Getenv("TERM") != "dumb"
}

// cellStyle returns the style of a table's cell. It depends only on cells that effectd has worded,
// so that the text of a resource or a reason cannot imitate a state.
func cellStyle(rows [][]string, row, column int) style {
	cells, first := rows[row], rows[0]
	hasHeader := len(first) > 2 && headerPattern.MatchString(strings.Join(first, " "))
	switch {
	case hasHeader && row == 0:
		return bold
	case hasHeader && column < len(first) && (first[column] == "STATE" || first[column] == "EVENT"),
		!hasHeader && column == 1 && (cells[0] == "state" || cells[0] == "state now"):
		return stateStyle(cells[column])
	case !hasHeader && column == 0:
		return labelStyles[cells[0]]
	}
	return plain
}

var headerPattern = regexp.MustCompile(`^[A-Z() ]+$`)

var labelStyles = map[string]style{"ok": green, "warning": yellow, "fault": red, "WARNING": yellow, "UNSETTLED": yellow, "SAME KEY": yellow}

// stateStyle returns the style for the description of an effect's state, or for an event's type.
func stateStyle(text string) style {
	switch {
	case strings.HasPrefix(text, "refused"), strings.HasPrefix(text, "settled: failed"):
		return red
	case text == "settled: succeeded":
		return green
	case strings.HasPrefix(text, "unknown"), strings.HasPrefix(text, "settled: partial"), strings.Contains(text, "contradicted"):
		return yellow
	case strings.HasPrefix(text, "prepared, waiting"):
		return cyan
	}
	return plain
}

// colorNote colors the prefixes of errors, warnings and hints.
func colorNote(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		for prefix, s := range map[string]style{"effectd:": red, "warning:": yellow, "  →": cyan} {
			if rest, found := strings.CutPrefix(line, prefix); found {
				lines[i] = s.apply(prefix) + rest
			}
		}
	}
	return strings.Join(lines, "\n")
}
