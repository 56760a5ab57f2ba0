package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

func main() {
	startMemoryLimiter()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], &env{process: osProcess{}, in: os.Stdin, out: os.Stdout, err: os.Stderr, now: time.Now})
	stop()
	os.Exit(code)
}

// An env holds a command's I/O streams, clock and process state.
type env struct {
	process
	dir string // the working directory; if empty, the process's working directory is used

	ctx  context.Context
	in   io.Reader
	out  io.Writer
	err  io.Writer
	json bool
	now  func() time.Time

	command         *kong.Node   // the running command; nil until the arguments are parsed
	connectionFlags []*kong.Flag // the connection flags to add to commands suggested in hints
	// ledger is the command's open connection to the ledger, or nil if there is none. It is used to
	// look up details for hints.
	ledger   *client.Client
	producer events.Actor // the requesting producer, if any

	target   *target                     // selects the command's ledger; nil if the command has no connection flags
	declared func() (words.Units, error) // the result of [env.loadUnits]; nil until it is needed

	cleanups []func() error // cleanup functions that run after the command
}

// run parses the arguments, runs the command and returns the exit code.
func run(ctx context.Context, args []string, e *env) (code int) {
	if len(args) == 0 {
		_, _ = io.WriteString(e.err, overview)
		return e.reportError(clierr.Usage("no command specified", "to see effectd in action, run: effectd demo"))
	}
	exited := -1
	args = normalizeArgs(args)
	// set before parsing, so that usage errors are also printed as JSON
	e.json = slices.Contains(args, "--json")
	parser, err := newParser(restrictToCommand(args[0]), append(e.parserOptions(),
		kong.Writers(e.out, e.err),
		// called by kong after it prints --help
		kong.Exit(func(n int) { exited = n; panic(exitStatus(n)) }),
	)...)
	if err != nil {
		panic(err) // can only happen if the definition of the cli struct is invalid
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
		return e.reportError(cmp.Or(explainUnknownCommand(args), toUsageError(err)))
	}
	out := &errorRecordingWriter{w: e.out}
	e.json = parser.Model.Target.FieldByName("JSON").Bool()
	e.ctx, e.out, e.command, e.connectionFlags = ctx, out, chosen.Selected(), inheritedFlags(chosen.Path)
	if t, ok := e.command.Target.Addr().Interface().(interface{ readEnvironment(*env) }); ok {
		t.readEnvironment(e)
	}
	if f, ok := e.command.Target.Addr().Interface().(interface{ preferProjectLedger(*env) }); ok {
		f.preferProjectLedger(e)
	}
	if f, ok := e.command.Target.Addr().Interface().(interface{ preferStateLedger(*env) }); ok {
		f.preferStateLedger(e)
	}
	e.warnAboutRepeatedFlags(chosen.Path)
	if err = chosen.Run(e); err == nil && out.err != nil {
		err = fmt.Errorf("write to standard output: %w", out.err)
	}
	for _, f := range e.cleanups {
		if cleanupErr := f(); err == nil {
			err = cleanupErr
		}
	}
	return e.reportError(err)
}

// normalizeArgs rewrites "help", "--version" and "-V" into the equivalent arguments that the parser
// accepts.
func normalizeArgs(args []string) []string {
	switch args[0] {
	case "help":
		return append(slices.Clone(args[1:]), "--help")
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
	var bad *clierr.UsageError
	if errors.As(err, &bad) {
		what = bad.What
	}
	if is := events.Lookalike(what); is != "" {
		what += "; " + is
	}
	if slices.ContainsFunc([]string{"-o", "--output", "--format"}, func(f string) bool { return strings.HasPrefix(what+",", "unknown flag "+f+",") }) {
		next = "for JSON output, pass --json; for all flags, run: " + next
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

// warnAboutRepeatedFlags warns about each flag that takes one value but was given several. A wrapper
// script may set the connection flags that its caller overrides, so those are exempt.
func (e *env) warnAboutRepeatedFlags(path []*kong.Path) {
	count := map[*kong.Flag]int{}
	for _, p := range path {
		if f := p.Flag; f != nil && !p.Resolved && !f.IsBool() && !isRepeatable(f) && !isConnectionFlag(f) && e.command.Path() != "serve" {
			if count[f]++; count[f] == 2 {
				e.note("warning: --%s is given more than once, and only the last value is used", f.Name)
			}
		}
	}
}
