package main

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/embedded"
)

// manCmd prints the manual page, which is generated from the command-line help.
type manCmd struct{}

// Run implements the command.
func (manCmd) Run(e *env) error {
	parser, err := newParser(&cli{})
	if err != nil {
		return err
	}
	e.printf("%s", strings.TrimSuffix(renderManual(parser.Model), "\n"))
	return nil
}

// A manual builds a manual page using man(7) macros.
type manual struct{ strings.Builder }

func renderManual(app *kong.Application) string {
	var m manual
	m.macro("TH", "EFFECTD", "1", "", "effectd "+embedded.Version)
	m.macro("SH", "NAME")
	m.text("effectd - a gateway for actions that cannot be undone")
	m.macro("SH", "SYNOPSIS")
	m.text("effectd COMMAND [flags]")
	m.macro("SH", "DESCRIPTION")
	m.text(app.Help)
	m.macro("PP")
	m.text("Run effectd COMMAND --help to see the help for one command.")
	var shared []*kong.Flag
	group := ""
	for _, command := range app.Leaves(true) {
		if title := command.ClosestGroup().Title; title != group {
			group = title
			m.macro("SH", strings.ToUpper(strings.TrimSuffix(title, ":")))
		}
		m.macro("SS", strings.TrimPrefix(command.Summary(), app.Name+" "))
		m.text(command.Help)
		for _, argument := range command.Positional {
			m.item(argument.Summary(), argument.Help)
		}
		for _, flag := range command.Flags {
			if flag.Group != nil && flag.Group.Key == connectionGroup {
				shared = appendFlag(shared, flag)
			} else {
				m.item(flag.String(), flag.Help)
			}
		}
	}
	m.macro("SH", "COMMON FLAGS")
	for _, flag := range append(shared, app.Flags...) {
		m.item(flag.String(), flag.Help)
	}
	m.macro("SH", "EXIT STATUS")
	for code, means := range exitDescriptions {
		m.item(strconv.Itoa(code), means)
	}
	return m.String()
}

// appendFlag appends flag unless the list already has a flag with that name.
func appendFlag(all []*kong.Flag, flag *kong.Flag) []*kong.Flag {
	for _, f := range all {
		if f.Name == flag.Name {
			return all
		}
	}
	return append(all, flag)
}

// escapeRoff escapes text for a manual page. groff does not read UTF-8 by default, so non-ASCII
// characters become escape sequences.
func escapeRoff(text string) string {
	var escaped strings.Builder
	for _, r := range roffSpecials.Replace(text) {
		if r < utf8.RuneSelf {
			escaped.WriteRune(r)
		} else {
			fmt.Fprintf(&escaped, `\[u%04X]`, r)
		}
	}
	return escaped.String()
}

var roffSpecials = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `"`, `\(dq`, "\n", " ")

func (m *manual) macro(name string, arguments ...string) {
	m.WriteString("." + name)
	for _, a := range arguments {
		m.WriteString(` "` + escapeRoff(a) + `"`)
	}
	m.WriteString("\n")
}

// text writes one paragraph. It starts the paragraph with a zero-width escape sequence, so that
// roff cannot mistake the text for a macro.
func (m *manual) text(s string) { m.WriteString(`\&` + escapeRoff(s) + "\n") }

func (m *manual) item(term, text string) {
	m.macro("TP")
	m.macro("B", term)
	m.text(text)
}
