package cli

import (
	"regexp"
	"strings"
)

// This file is the fallback for suggested commands that arrive as text, such as those in the log
// or in a node's reply. Code that composes a command uses [Env.Suggest].

var effectdCommandPattern = regexp.MustCompile(`\beffectd(?: [a-z][a-z-]*)+`)

// quotedValuePattern matches a value that [hint.Quote] has quoted. Unlike an apostrophe, the
// opening quote does not follow a letter.
var quotedValuePattern = regexp.MustCompile(`\B'[^'\n]*'(?:\\''[^'\n]*')*\B`)

// AddInheritedFlags adds the inherited flags to each command in text. It skips quoted values, which
// belong to the user, and lines that start with + or -, because they may belong to a diff.
func (e *Env) AddInheritedFlags(text string) string {
	if len(e.ConnectionFlags) == 0 {
		return text
	}
	var out strings.Builder
	done := 0
	// Masking the quoted values does not change the text's length.
	masked := quotedValuePattern.ReplaceAllStringFunc(text, func(value string) string { return strings.Repeat("'", len(value)) })
	for _, at := range effectdCommandPattern.FindAllStringIndex(masked, -1) {
		line := strings.TrimSpace(text[strings.LastIndexByte(text[:at[0]], '\n')+1 : at[0]])
		command, length := e.FindCommand(text[at[0]:at[1]])
		isInDiff := strings.HasPrefix(line, "+") || strings.HasPrefix(line, "-")
		if command == nil || isInDiff || e.startsWithCompleteHint(text[at[0]:]) {
			continue
		}
		end := at[0] + length
		out.WriteString(text[done:end])
		out.WriteString(e.formatInheritedFlags(command, RoleByCommand[command.Path()], findFlagsInText(masked[end:])))
		done = end
	}
	return out.String() + text[done:]
}

// startsWithCompleteHint reports whether text starts with a result of [Env.Suggest] that must not
// get further flags.
func (e *Env) startsWithCompleteHint(text string) bool {
	if e.completeHints == nil {
		return false
	}
	for line := range e.completeHints.Range {
		rest, isPrefix := strings.CutPrefix(text, line.(string))
		endsWord := rest == "" || strings.ContainsAny(rest[:1], " \n;,)")
		if isPrefix && endsWord {
			return true
		}
	}
	return false
}

// findFlagsInText returns a predicate for the flags in the text that follows a command's name.
func findFlagsInText(follows string) (hasFlag func(name string) bool) {
	if next := effectdCommandPattern.FindStringIndex(follows); next != nil {
		follows = follows[:next[0]]
	}
	follows, _, _ = strings.Cut(follows, ";")
	return func(name string) bool {
		if name == "help" { // later in the text, it may belong to another sentence
			return strings.HasPrefix(follows, " --help")
		}
		return strings.Contains(follows, " --"+name)
	}
}
