package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

func main() {
	boundMemory()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], &env{process: osProcess{}, in: os.Stdin, out: os.Stdout, err: os.Stderr, now: time.Now})
	stop()
	os.Exit(code)
}

// An env holds everything that a command takes from its surroundings.
type env struct {
	process
	dir string // the working directory; if empty, that of the process

	ctx  context.Context
	in   io.Reader
	out  io.Writer
	err  io.Writer
	json bool
	now  func() time.Time

	command  *kong.Node     // that runs; nil before it was understood
	given    []*kong.Flag   // by which it was told which ledger is meant, and who asks
	ledger   *client.Client // the open connection, which hints may query; nil if there is none
	producer events.Actor   // who asks for effects; empty if nobody does

	after []func() error // called when the command has said what it has to say
}

// run parses the arguments, runs the command and returns the exit code.
func run(ctx context.Context, args []string, e *env) (code int) {
	var cli cli
	exited, help := -1, e.out
	bare := len(args) == 0
	if bare { // nothing was asked for: say what can be
		args, help = []string{"--help"}, e.err
	}
	args = asAsked(args)
	e.json = slices.Contains(args, "--json") // a wrong command is said in that form, too
	options := append(e.parserOptions(), onlyCommand(args[0])...)
	parser, err := newParser(&cli, append(options,
		kong.Writers(help, e.err),
		kong.Exit(func(n int) { exited = n; panic(exit(n)) }), // --help
	)...)
	if err != nil {
		panic(err) // a defect of the program
	}
	defer func() {
		if p := recover(); p != nil && exited < 0 {
			panic(p)
		} else if p != nil {
			code = exited
		}
		if bare {
			code = e.fail(clierr.Usage("name a command", "to see what it does: effectd demo"))
		}
	}()
	chosen, err := parser.Parse(args)
	if err != nil {
		return e.fail(usageOf(err))
	}
	out := &sink{w: e.out}
	e.ctx, e.json, e.out, e.command, e.given = ctx, cli.JSON, out, chosen.Selected(), namedWith(chosen.Path)
	if err = chosen.Run(e); err == nil && out.err != nil {
		err = fmt.Errorf("standard output: %w", out.err)
	}
	for _, f := range e.after {
		if fault := f(); err == nil {
			err = fault
		}
	}
	return e.fail(err)
}

// asAsked takes the ways in which people ask for help and version for those that there are.
func asAsked(args []string) []string {
	switch args[0] {
	case "help":
		return append(slices.Clone(args[1:]), "--help")
	case "--version", "-V":
		return append([]string{"version"}, args[1:]...)
	}
	return args
}

func usageOf(err error) error {
	next := "effectd --help"
	var parse *kong.ParseError
	if errors.As(err, &parse) && parse.Context != nil && parse.Context.Selected() != nil {
		next = parse.Context.Selected().FullPath() + " --help"
	}
	what := err.Error()
	var bad *clierr.UsageError // of a Validate: without the path that kong puts before it
	if errors.As(err, &bad) {
		what = bad.What
	}
	if is := events.Lookalike(what); is != "" {
		what += "; " + is
	}
	return clierr.Usage(what, next)
}
