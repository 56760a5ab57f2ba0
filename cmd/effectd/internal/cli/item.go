package cli

import (
	"cmp"
	"io"
	"regexp"
	"strings"
)

// This file prints items that have a heading, some facts and a line for each choice.

// pipeWidth decides whether a command gets a line of its own if the output is not a terminal.
const pipeWidth = 100

// unbreakablePattern matches a word, or a command in parentheses.
var unbreakablePattern = regexp.MustCompile(`(?:\(effectd [^)]*)?[^ ]* *`)

// Heading prints the first line of an item.
func (p *Page) Heading(text string) {
	p.Flush()
	text = Sanitize(text)
	if p.hasColor {
		text = bold.apply(text)
	}
	_, _ = io.WriteString(p.Out, text+"\n")
}

// Fact prints an indented statement.
func (p *Page) Fact(text string) { p.printWrapped("  ", p.AddConnectionFlags(text)) }

// Choice prints a next step and its command, which may be empty. A command is never wrapped, so that it can be copied.
func (p *Page) Choice(text, command string) {
	const arrow = "  → "
	text, command = p.AddConnectionFlags(text), p.AddConnectionFlags(command)
	switch line := arrow + text + ": " + command; {
	case command == "":
		p.printWrapped(arrow, text)
	case textWidth(line) <= cmp.Or(p.Width, pipeWidth):
		p.Line(line)
	default:
		p.printWrapped(arrow, text+":")
		p.Line("      " + command)
	}
}

func (p *Page) printWrapped(prefix, text string) {
	line := prefix
	for i, part := range unbreakablePattern.FindAllString(text, -1) {
		if i > 0 && p.Width > 0 && visibleWidth(line+part) > p.Width {
			p.Line(strings.TrimRight(line, " "))
			line = "    "
		}
		line += part
	}
	p.Line(line)
}
