package cli

import (
	"cmp"
	"os"
	"os/signal"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/alecthomas/kong"
	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/objectstore"
)

// A Process abstracts the operating-system process that a command runs in. Commands access
// process-wide state only through this interface, so that tests can run many commands and nodes in
// one process.
type Process interface {
	// Getenv returns an environment variable, or "" if it is not set.
	Getenv(name string) string
	// CacheDir returns the user's cache directory.
	CacheDir() (string, error)

	// ReloadRequests returns a channel that receives the signals ReloadSignal and RequestSignal for
	// the node in the given data directory. Call stop to stop receiving them.
	ReloadRequests(data string) (requests <-chan os.Signal, stop func())
	// SignalNode sends one of those signals to a running node. It does not wait for the result.
	SignalNode(node nodefile.Info, sig syscall.Signal) error
	// ExitOnNextSignal makes the next SIGINT or SIGTERM kill the process.
	ExitOnNextSignal()
	// Notify sends a status update, such as "READY=1", to the service manager if there is one. See
	// sd_notify(3).
	Notify(state string) error

	SetGCPercent(percent int)
	FreeMemory()
}

// OSProcess implements process using the real operating-system process.
type OSProcess struct{}

func (OSProcess) Getenv(name string) string { return os.Getenv(name) }
func (OSProcess) CacheDir() (string, error) { return os.UserCacheDir() }
func (OSProcess) ExitOnNextSignal()         { signal.Reset(os.Interrupt, syscall.SIGTERM) }
func (OSProcess) SetGCPercent(percent int)  { debug.SetGCPercent(percent) }
func (OSProcess) FreeMemory()               { debug.FreeOSMemory() }

func (OSProcess) ReloadRequests(string) (<-chan os.Signal, func()) {
	requests := make(chan os.Signal, SignalBuffer)
	signal.Notify(requests, ReloadSignal, RequestSignal)
	// The node must keep running even if the process that reads its output exits. We catch SIGPIPE
	// instead of ignoring it, because child processes would otherwise inherit that setting and
	// ignore the signal too.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	return requests, func() {
		signal.Stop(requests)
		signal.Stop(brokenPipe)
	}
}

func (OSProcess) SignalNode(node nodefile.Info, sig syscall.Signal) error {
	return syscall.Kill(node.PID, sig)
}

func (OSProcess) Notify(state string) error {
	_, err := daemon.SdNotify(false, state)
	return err
}

// ResolvePath resolves a relative path against the command's working directory.
func (e *Env) ResolvePath(name string) string {
	if e.Dir == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(e.Dir, name)
}

// ParserOptions returns options that make the kong parser use the command's own environment
// variables and working directory.
func (e *Env) ParserOptions() []kong.Option {
	options := []kong.Option{kong.Resolvers(kong.ResolverFunc(e.resolveFlag))}
	mappers := kong.NewRegistry().RegisterDefaults()
	for _, name := range []string{"path", "existingfile", "existingdir"} {
		mapper := e.pathMapper(mappers.ForNamedType(name, reflect.TypeFor[string]()))
		// Register the mapper here too, because kong uses this registry to find the mapper for the
		// elements of a slice.
		mappers.RegisterName(name, mapper)
		options = append(options, kong.NamedMapper(name, mapper))
	}
	return append(options, kong.NamedMapper("location", e.pathMapper(LocationMapper{})))
}

// resolveFlag looks up the value of a flag that was not given on the command line in the command's
// environment variables. The result overrides any value that kong has read from the real process
// environment.
func (e *Env) resolveFlag(ctx *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if len(flag.Envs) > 0 {
		return cmp.Or(e.Getenv(flag.Envs[0]), flag.Default), nil
	}
	if c := ctx.Selected(); c != nil && c.Path() == "serve" && flag.Name != "help" {
		if value := e.Getenv(ServeVariable(flag)); value != "" {
			return value, nil
		}
	}
	return nil, nil
}

// ServeVariable returns the environment variable that sets a flag of `serve`.
func ServeVariable(flag *kong.Flag) string {
	return "EFFECTD_" + strings.ToUpper(strings.ReplaceAll(flag.Name, "-", "_"))
}

// pathMapper wraps a mapper so that relative paths are resolved before they are decoded.
func (e *Env) pathMapper(next kong.Mapper) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		token := ctx.Scan.Peek()
		name, _ := token.Value.(string)
		isSpecial := name == "" || name == "-" || strings.HasPrefix(name, "~/") || objectstore.IsURL(name)
		if target.Kind() == reflect.String && token.IsValue() && !isSpecial {
			ctx.Scan.Pop()
			ctx.Scan.PushTyped(e.ResolvePath(name), kong.FlagValueToken)
		}
		return next.Decode(ctx, target)
	}
}

const (
	// ReloadSignal makes a node load all of its configuration files.
	ReloadSignal = syscall.SIGHUP
	// RequestSignal makes a node apply only what commands have queued.
	RequestSignal = syscall.SIGUSR1
	// SignalBuffer is large, because a signal of one kind cannot stand in for one of the other.
	SignalBuffer = 1024
)
