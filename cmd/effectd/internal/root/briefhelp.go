package root

import (
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

const (
	screenWidth = 80
	labelWidth  = 12
)

// cutAllFlag removes --all from a request for help, and reports whether it was there. It is no flag
// of the parser, because several commands have their own --all.
func cutAllFlag(args []string) (rest []string, found bool) {
	own := args
	if end := slices.Index(args, "--"); end >= 0 {
		own = args[:end]
	}
	i := slices.Index(own, "--all")
	if i < 0 || !slices.Contains(own, "--help") && !slices.Contains(own, "-h") {
		return args, false
	}
	return slices.Delete(slices.Clone(args), i, i+1), true
}

// printBriefHelp is like printHelp, but without a command it only names the commands.
func printBriefHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if ctx.Selected() != nil {
		return printHelp(options, ctx)
	}
	var text strings.Builder
	text.WriteString("Usage: effectd <command> [flags]\n\n")
	for _, group := range commandGroups {
		var names []string
		for _, command := range ctx.Model.Children {
			if !command.Hidden && command.Group.Key == group.key {
				names = append(names, nameWithSubcommands(command))
			}
		}
		text.WriteString(wrapNames(group.label, names))
	}
	text.WriteString("\nRun \"effectd --help --all\" for descriptions of the commands.\n" +
		"Run \"effectd <command> --help\" for a command's flags, such as --json.\n")
	_, err := io.WriteString(ctx.Stdout, text.String())
	return err
}

// nameWithSubcommands returns a name such as "keys show|rotate".
func nameWithSubcommands(command *kong.Node) string {
	var names []string
	for _, child := range command.Children {
		if !child.Hidden {
			names = append(names, child.Name)
		}
	}
	return strings.TrimSpace(command.Name + " " + strings.Join(names, "|"))
}

// wrapNames returns a label and a list in a second column. It breaks a line between two commands, and
// between subcommands only if they need more than a line.
func wrapNames(label string, names []string) (text string) {
	indent := strings.Repeat(" ", labelWidth)
	line := (label + indent)[:labelWidth]
	makeRoom := func(next, indent string) {
		if len(line) > labelWidth && len(line)+len(strings.TrimSpace(next)) > screenWidth {
			text, line = text+strings.TrimRight(line, " ")+"\n", indent
		}
	}
	for i, name := range names {
		if i < len(names)-1 {
			name += ", "
		}
		makeRoom(name, indent)
		for part := range strings.SplitAfterSeq(name, "|") {
			makeRoom(part, indent+"  ")
			line += part
		}
	}
	return text + line + "\n"
}
