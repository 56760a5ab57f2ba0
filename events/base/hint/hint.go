// Package hint represents the commands that effectd suggests, and quotes them so that a shell runs
// them as printed.
package hint

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// A Command is a command line that effectd suggests to a user.
type Command struct {
	Name string      // without the program's name, such as "task amend"
	Role events.Role // who must run it, if the name does not determine that
	User string      // the value of --as, if the caller's own user or default tenant would be wrong

	args   []string // quoted
	dashed []string // quoted positional arguments that start with a dash, and must follow "--"
}

// New returns the named command with the given arguments, as in [Command.With].
func New(name, format string, values ...any) Command {
	return Command{Name: name}.With(format, values...)
}

// With returns a copy of the command with further arguments. The format must be a constant, whose
// words are flags, fixed values and placeholders in capitals. Each %s stands for the next value, of
// any type, and a word that contains one is quoted. Positional arguments must precede the flags,
// because a word that follows a flag is taken as its value.
func (c Command) With(format string, values ...any) Command {
	c.args, c.dashed = slices.Clone(c.args), slices.Clone(c.dashed)
	followsFlag := false
	for word := range strings.FieldsSeq(format) {
		parts := strings.Split(word, "%s")
		text := parts[0]
		for _, part := range parts[1:] {
			text, values = text+fmt.Sprint(values[0])+part, values[1:]
		}
		switch {
		case len(parts) == 1:
			c.args = append(c.args, word)
		case strings.HasPrefix(word, "--") && strings.Contains(word, "="):
			flag, value, _ := strings.Cut(text, "=")
			c.args = append(c.args, Quote(flag)+"="+Quote(value))
		case !strings.HasPrefix(text, "-"), strings.HasPrefix(word, "--"):
			c.args = append(c.args, Quote(text))
		case followsFlag:
			c.args[len(c.args)-1] += "=" + Quote(text)
		default:
			c.dashed = append(c.dashed, Quote(text))
		}
		followsFlag = strings.HasPrefix(word, "--") && !strings.Contains(word, "=")
	}
	return c
}

// HasFlag reports whether the command sets the flag, which is named without its dashes.
func (c Command) HasFlag(name string) bool {
	if name == "as" && c.User != "" {
		return true
	}
	return slices.ContainsFunc(c.args, func(arg string) bool {
		flag, _, _ := strings.Cut(arg, "=")
		return flag == "--"+name
	})
}

// String returns the command line, or "" for the zero Command.
func (c Command) String() string {
	if c.Name == "" {
		return ""
	}
	line := []string{"effectd", c.Name}
	if c.User != "" {
		line = append(line, "--as", Quote(c.User))
	}
	line = append(line, c.args...)
	if len(c.dashed) > 0 {
		line = append(append(line, "--"), c.dashed...)
	}
	return strings.Join(line, " ")
}
