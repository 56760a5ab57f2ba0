package root

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/site"
)

// manCmd prints the manual page, which is generated from the command-line help.
type manCmd struct{}

// Run implements the command.
func (manCmd) Run(e *cli.Env) error {
	parser, err := NewParser(&Commands{})
	if err != nil {
		return err
	}
	e.Printf("%s", strings.TrimSuffix(renderManual(parser.Model), "\n"))
	return nil
}

// A manPageBuilder builds a manual page using man(7) macros.
type manPageBuilder struct{ strings.Builder }

func renderManual(app *kong.Application) string {
	var m manPageBuilder
	m.writeMacro("TH", "EFFECTD", "1", "", "effectd "+site.Version)
	m.writeMacro("SH", "NAME")
	m.writeParagraph("effectd - a gateway for actions that cannot be undone")
	m.writeMacro("SH", "SYNOPSIS")
	m.writeParagraph("effectd COMMAND [flags]")
	m.writeMacro("SH", "DESCRIPTION")
	m.writeParagraph(app.Help)
	m.writeMacro("PP")
	m.writeParagraph("Run effectd COMMAND --help to see the help for one command.")
	var shared []*kong.Flag
	group := ""
	for _, command := range app.Leaves(true) {
		if title := command.ClosestGroup().Title; title != group {
			group = title
			m.writeMacro("SH", strings.ToUpper(strings.TrimSuffix(title, ":")))
		}
		m.writeMacro("SS", strings.TrimPrefix(command.Summary(), app.Name+" "))
		m.writeParagraph(command.Help)
		for _, argument := range command.Positional {
			m.writeListItem(argument.Summary(), argument.Help)
		}
		for _, flag := range command.Flags {
			if flag.Group == nil || flag.Group.Key != cli.ConnectionGroup {
				m.writeListItem(flag.String(), flag.Help)
			} else if !slices.ContainsFunc(shared, func(f *kong.Flag) bool { return f.Name == flag.Name }) {
				shared = append(shared, flag)
			}
		}
		for _, x := range ExamplesOf(command) {
			m.writeMacro("PP")
			m.writeParagraph("Example: " + x.comment)
			m.writeMacro("IP")
			m.writeParagraph(x.Command)
		}
	}
	m.writeMacro("SH", "COMMON FLAGS")
	for _, flag := range append(shared, app.Flags...) {
		m.writeListItem(flag.String(), flag.Help)
	}
	m.writeMacro("SH", "EXIT STATUS")
	for code, means := range cli.ExitDescriptions {
		m.writeListItem(strconv.Itoa(code), means)
	}
	return m.String()
}

// EscapeRoff escapes text for a manual page. groff does not read UTF-8 by default, so non-ASCII
// characters become escape sequences.
func EscapeRoff(text string) string {
	var escaped strings.Builder
	for _, r := range roffEscaper.Replace(text) {
		if r < utf8.RuneSelf {
			escaped.WriteRune(r)
		} else {
			fmt.Fprintf(&escaped, `\[u%04X]`, r)
		}
	}
	return escaped.String()
}

var roffEscaper = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `"`, `\(dq`, "\n", " ")

func (m *manPageBuilder) writeMacro(name string, arguments ...string) {
	m.WriteString("." + name)
	for _, a := range arguments {
		m.WriteString(` "` + EscapeRoff(a) + `"`)
	}
	m.WriteString("\n")
}

// writeParagraph writes one paragraph. It starts the paragraph with a zero-width escape sequence,
// so that roff cannot mistake the text for a macro.
func (m *manPageBuilder) writeParagraph(s string) { m.WriteString(`\&` + EscapeRoff(s) + "\n") }

func (m *manPageBuilder) writeListItem(term, text string) {
	m.writeMacro("TP")
	m.writeMacro("B", term)
	m.writeParagraph(text)
}
