package root

import (
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// screenWidth is the number of columns that the brief help needs if no line is to wrap.
const screenWidth = 80

// A briefCommand is a command with a summary that fits on one line.
type briefCommand struct {
	path, summary string
	isInOverview  bool
}

// briefGroups lists the commands of `effectd --help`, with the three users in the order of the
// README. The help must fit on a screen of 24 lines of 80 columns, so a new command has to replace
// another.
var briefGroups = []struct {
	label    string
	commands []briefCommand
}{
	{"Start here:", []briefCommand{
		{"demo", "See a payment survive a crash, without any setup", true},
		{"init", "Create a ledger; add --example for a first operation", true},
		{"serve", "Run the ledger's node, which producers reach over NATS", true},
		{"task open", "Give a producer a budget", true},
		{"doctor", "Find problems and suggest fixes", true},
	}},
	{"Producers:", []briefCommand{
		{"submit", "Request an effect, which is sent at most once", true},
		{"get", "Show an effect, and what to do next", false},
		{"list", "List effects, newest first", false},
	}},
	{"Auditors:", []briefCommand{
		{"watch", "Follow the audit log", true},
		{"export", "Copy the log to a file", false},
		{"verify", "Check the log, and recompute every decision", true},
	}},
	{"Operators:", []briefCommand{
		{"replay", "Show the state at any position of the log", true},
		{"history", "Show the timeline of an effect", true},
		{"attention", "See unfinished work, and how to finish it", true},
		{"reconcile", "Query the service for an unknown outcome", false},
		{"settle", "Record an unknown effect's outcome, with evidence", false},
	}},
	{"Tools:", []briefCommand{
		{"once", "Keep your own program from running twice", true},
		{"guard", "Log an agent's MCP writes, and catch its retries", true},
		{"console", "Open the web console", true},
	}},
}

const usageLine = "Usage: effectd <command> [flags]"

// cutAllFlag removes --all from a request for help, and reports whether it was there. It is no flag
// of the parser, because several commands have their own --all.
func cutAllFlag(args []string) (rest []string, found bool) {
	own := ownArgs(args)
	i := slices.Index(own, "--all")
	if i < 0 || !slices.Contains(own, "--help") && !slices.Contains(own, "-h") {
		return args, false
	}
	return slices.Delete(slices.Clone(args), i, i+1), true
}

// ownArgs returns the arguments before "--". Those after it belong to another program.
func ownArgs(args []string) []string {
	if end := slices.Index(args, "--"); end >= 0 {
		return args[:end]
	}
	return args
}

// printBriefHelp is like printHelp, but without a command it shows only [briefGroups].
func printBriefHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if ctx.Selected() != nil {
		return printHelp(options, ctx)
	}
	var text strings.Builder // a page does not report write errors
	p := &cli.Page{Out: &text, Width: cli.NewPage(ctx.Stdout).Width}
	printParagraph(p, usageLine)
	for _, group := range briefGroups {
		label := group.label
		if p.Width > 0 && p.Width < screenWidth { // leave the label's column to the summaries
			p.Line(label)
			label = ""
		}
		for _, command := range group.commands {
			p.Row(label, command.path, command.summary)
			label = ""
		}
	}
	p.Line("")
	p.Row(`Run "effectd --help --all" for all commands, or "effectd <command> --help".`)
	p.Flush()
	_, err := io.WriteString(ctx.Stdout, text.String())
	return err
}

// printOverview prints the answer to effectd without arguments. It has fewer commands than the brief
// help, because it must share a screen of 24 lines with the usage error that follows it.
func printOverview(w io.Writer) {
	p := cli.NewPage(w)
	printParagraph(p, usageLine)
	printParagraph(p, "A gateway on NATS JetStream for actions that cannot be undone.")
	for _, group := range briefGroups {
		for _, command := range group.commands {
			if command.isInOverview {
				p.Row("", command.path, command.summary)
			}
		}
	}
	p.Line("")
	p.Row(`Run "effectd --help" for more commands, or "effectd --help --all" for all.`)
	p.Flush()
}

// printParagraph prints text within the page's width, and then an empty line.
func printParagraph(p *cli.Page, text string) {
	p.Row(text)
	p.Line("")
}
