package root

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/agent"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/events"
)

// Main runs the command that the process was started with, and returns the exit code.
func Main(bundled fs.FS) int {
	cli.StartMemoryLimiter()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return Run(ctx, os.Args[1:], &cli.Env{Process: cli.OSProcess{}, Bundled: bundled, In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Now: time.Now})
}

// Run parses the arguments, runs the command and returns the exit code.
func Run(ctx context.Context, args []string, e *cli.Env) (code int) {
	e.FindCommand, e.Users = ParseCommand, owner.UserAdmin{}
	if len(args) == 0 {
		printOverview(e.Err)
		return e.ReportError(clierr.Usage("no command specified", "to see effectd in action, run: effectd demo"))
	}
	exited := -1
	args, describesAll := cutAllFlag(normalizeArgs(args))
	help := printBriefHelp
	if describesAll {
		help = printHelp
	}
	// set before parsing, so that usage errors are also printed as JSON
	e.JSON = slices.Contains(args, "--json")
	// The parser would replace such bytes with U+FFFD, in a payload too.
	if i := slices.IndexFunc(args, func(arg string) bool { return !utf8.ValidString(arg) }); i >= 0 {
		return e.ReportError(clierr.Usage(fmt.Sprintf("the argument %.80q is not valid UTF-8", args[i]),
			"switch the terminal to UTF-8, or convert the script or the file that the argument comes from"))
	}
	if err := agent.RefuseWrap(ctx, e, args); err != nil {
		return e.ReportError(err)
	}
	parser, err := NewParser(RestrictToCommand(args[0]), append(e.ParserOptions(),
		node.ExampleOption(e.Bundled),
		kong.Writers(e.Out, e.Err),
		kong.Help(help),
		// called by kong after it prints --help
		kong.Exit(func(n int) { exited = n; panic(cli.ExitStatus(n)) }),
	)...)
	if err != nil {
		panic(err) // can only happen if the definition of [Commands] is invalid
	}
	defer func() {
		if p := recover(); p != nil && exited < 0 {
			panic(p)
		} else if p != nil {
			code = exited
		}
	}()
	chosen, err := parser.Parse(args)
	if err != nil {
		parse, isParseError := errors.AsType[*kong.ParseError](err)
		if bad, ok := errors.AsType[*clierr.UsageError](err); ok && isParseError && bad.Command.Name != "" {
			e.SetCommand(parse.Context) // the error is from a Validate method, so the flags have their values
			return e.ReportError(bad)
		}
		return e.ReportError(cmp.Or(explainUnknownCommand(args), toUsageError(err)))
	}
	e.JSON = parser.Model.Target.FieldByName("JSON").Bool()
	if err := checkPlaceholders(chosen); err != nil {
		return e.ReportError(err)
	}
	return e.ReportError(e.Execute(ctx, chosen))
}

// normalizeArgs rewrites "help", "--version" and "-V" into the equivalent arguments that the parser
// accepts.
func normalizeArgs(args []string) []string {
	switch args[0] {
	case "help":
		return slices.Concat(ownArgs(args[1:]), []string{"--help"})
	case "--version", "-V":
		return append([]string{"version"}, args[1:]...)
	}
	return args
}

func toUsageError(err error) error {
	next := "effectd --help"
	var parse *kong.ParseError
	if errors.As(err, &parse) && parse.Context != nil && parse.Context.Selected() != nil {
		next = parse.Context.Selected().FullPath() + " --help"
	}
	what := err.Error()
	if parse != nil && parse.Context != nil {
		what = suggestFlag(what, parse.Context.Flags())
	}
	// Validate methods return a UsageError. Unwrap it to drop the command path that kong prepends.
	if bad, ok := errors.AsType[*clierr.UsageError](err); ok {
		what, next = bad.What, cmp.Or(bad.Next, next)
	}
	if is := events.Lookalike(what); is != "" {
		what += "; " + is
	}
	if slices.ContainsFunc([]string{"-o", "--output", "--format"}, func(f string) bool { return strings.HasPrefix(what+",", "unknown flag "+f+",") }) {
		next = "for JSON output, pass --json; for all flags, run: " + next
	}
	if strings.HasPrefix(what, "unexpected argument") && strings.HasPrefix(next, "effectd once ") {
		what = "only NAME, KEY and flags may precede --; quote a key that has spaces, and put -- before the command"
	}
	if strings.HasPrefix(what, "--state must be one of") {
		next = `an effect that awaits approval is "prepared"; to select by outcome, such as "succeeded", use --outcome`
	}
	return clierr.Usage(what, next)
}

// pointInTimeFlags are the names under which users look for the flag that selects a past state.
var pointInTimeFlags = []string{"as-of", "until", "at", "to", "before"}

// suggestFlag replaces the parser's suggestions for an unknown flag, which only resemble it in
// spelling, if the command has a flag with the same meaning.
func suggestFlag(message string, flags []*kong.Flag) string {
	unknown, _, _ := strings.Cut(message, ",")
	if name, ok := strings.CutPrefix(unknown, "unknown flag --"); !ok || !slices.Contains(pointInTimeFlags, name) {
		return message
	}
	for _, name := range pointInTimeFlags[:2] {
		if slices.ContainsFunc(flags, func(f *kong.Flag) bool { return f.Name == name }) {
			return fmt.Sprintf("%s, did you mean %q?", unknown, "--"+name)
		}
	}
	return message
}
