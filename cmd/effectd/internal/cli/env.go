package cli

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"reflect"
	"sync"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/natscontext"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// An Env holds a command's I/O streams, clock and process state.
type Env struct {
	Process
	Dir string // the working directory; if empty, the process's working directory is used

	Ctx  context.Context
	In   io.Reader
	Out  io.Writer
	Err  io.Writer
	JSON bool
	Now  func() time.Time

	Bundled fs.FS // has the directories contracts, monitoring and completion
	// FindCommand returns the command at the start of a hint's text and the length of its name, or nil.
	FindCommand func(text string) (*kong.Node, int)
	Users       UserAdmin

	Command         *kong.Node   // the running command; nil until the arguments are parsed
	ConnectionFlags []*kong.Flag // the connection flags to add to commands suggested in hints
	// Ledger is the command's open connection to the ledger, or nil if there is none. It is used to
	// look up details for hints.
	Ledger   *client.Client
	Producer events.Actor // the requesting producer, if any

	role     events.Role                 // of the connected user, if it is known
	tenancy  *connect.Tenancy            // nil until the command has selected a user
	target   *Target                     // selects the command's ledger; nil if the command has no connection flags
	declared func() (words.Units, error) // the result of [Env.LoadUnits]; nil until it is needed

	completeHints *sync.Map // the results of [Env.Suggest] to which [Env.AddInheritedFlags] would add flags

	natsContext natscontext.Context // empty without --nats-context

	cleanups []func() error // cleanup functions that run after the command
}

// A UserAdmin manages the default tenant's users in a data directory without printing anything. It
// lets the commands that set up a ledger for an agent use the owner's commands.
type UserAdmin interface {
	// Add adds a user. A running node loads only that user, and no other edit of its files.
	Add(e *Env, dir, name string, role events.Role) error
	// Invite returns a link with which the user registers a passkey.
	Invite(e *Env, dir, name string) (string, error)
}

// SetCommand records the parsed command and its connection flags, which hints refer to.
func (e *Env) SetCommand(chosen *kong.Context) {
	e.Command, e.ConnectionFlags = chosen.Selected(), inheritedFlags(chosen.Path)
	e.inheritCopyFlags()
	e.completeHints = new(sync.Map)
}

// Execute selects the parsed command's ledger, and runs the command and its cleanups.
func (e *Env) Execute(ctx context.Context, chosen *kong.Context) error {
	out := &ErrorRecordingWriter{W: e.Out}
	e.Ctx, e.Out = ctx, out
	e.SetCommand(chosen)
	if err := e.applyNATSContext(); err != nil {
		return err
	}
	if t, ok := e.Command.Target.Addr().Interface().(interface{ readEnvironment(*Env) }); ok {
		t.readEnvironment(e)
	}
	if f, ok := e.Command.Target.Addr().Interface().(interface{ preferProjectLedger(*Env) }); ok {
		f.preferProjectLedger(e)
	}
	if f, ok := e.Command.Target.Addr().Interface().(interface{ preferStateLedger(*Env) }); ok {
		f.preferStateLedger(e)
	}
	e.warnAboutRepeatedFlags(chosen.Path)
	err := chosen.Run(e)
	if err == nil && out.err != nil {
		err = fmt.Errorf("write to standard output: %w", out.err)
	}
	for _, f := range e.cleanups {
		if cleanupErr := f(); err == nil {
			err = cleanupErr
		}
	}
	return err
}

// AddCleanup makes f run after the command. If f fails, so does the command.
func (e *Env) AddCleanup(f func() error) { e.cleanups = append(e.cleanups, f) }

// warnAboutRepeatedFlags warns about each flag that takes one value but was given several. A wrapper
// script may set the connection flags that its caller overrides, so those are exempt.
func (e *Env) warnAboutRepeatedFlags(path []*kong.Path) {
	count := map[*kong.Flag]int{}
	for _, p := range path {
		if f := p.Flag; f != nil && !p.Resolved && !f.IsBool() && !IsRepeatable(f) && !isConnectionFlag(f) && e.Command.Path() != "serve" {
			count[f]++
			if count[f] == 2 {
				e.Note("warning: --%s is given more than once, and only the last value is used", f.Name)
			}
		}
	}
}

// IsRepeatable reports whether a flag collects the values of all of its occurrences.
func IsRepeatable(flag *kong.Flag) bool {
	return flag.IsCumulative() || flag.Target.Kind() == reflect.Slice
}
