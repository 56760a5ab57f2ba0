package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// DefaultDataDir is the default data directory.
const DefaultDataDir = "effectd-data"

// DataDirFlag holds the --data flag.
type DataDirFlag struct {
	Data string `group:"where" env:"EFFECTD_DATA" default:"${data}" placeholder:"DIR" type:"path" help:"Data directory (default: ./${default})."`
}

// HasDataFlag reports whether a flag or the environment specifies the data directory.
func (e *Env) HasDataFlag() bool {
	return e.Getenv("EFFECTD_DATA") != "" || slices.ContainsFunc(e.ConnectionFlags, func(f *kong.Flag) bool { return f.Name == "data" })
}

// directoryCreators are the commands for which a missing data directory is the one to create.
var directoryCreators = []string{"dev", "init", "join", "recover", "nats-config"}

// A LedgerCreator is a command whose flags decide whether it creates a missing data directory.
type LedgerCreator interface{ CanCreateLedger() bool }

// preferProjectLedger selects the ledger of `effectd dev` in a parent directory, if no other is named or
// present.
func (f *DataDirFlag) preferProjectLedger(e *Env) {
	if slices.Contains(directoryCreators, e.Command.Path()) || e.HasDataFlag() {
		return
	}
	if c, ok := e.Command.Target.Addr().Interface().(LedgerCreator); ok && c.CanCreateLedger() {
		return
	}
	if nearest := dev.Nearest(f.Data); dev.IsOwn(nearest) && dev.IsOwn(dev.TokenFile(nearest)) {
		f.Data = nearest
	}
}

// stateLedgerCommands are the commands that an agent's owner needs from any folder.
var stateLedgerCommands = []string{"pending", "approve", "deny", "list", "console", "get", "history", "doctor", "payload shred"}

// preferStateLedger selects the ledger of `guard`, if no other is named or present.
func (f *DataDirFlag) preferStateLedger(e *Env) {
	if !slices.Contains(stateLedgerCommands, e.Command.Path()) || e.HasDataFlag() || e.isRemote() || e.logSource().IsCopy() {
		return
	}
	if _, err := os.Lstat(f.Data); !errors.Is(err, os.ErrNotExist) {
		return
	}
	if flag, dir := e.findFlag("data"), e.findStateLedger(); flag != nil && dir != "" {
		f.Data, e.ConnectionFlags = dir, append(e.ConnectionFlags, flag) // hints name the directory
		e.shareStateLedger(dir)
	}
}

// shareStateLedger lets guards that lack this command's variables find its ledger and desktop.
func (e *Env) shareStateLedger(dir string) {
	env := workstation.Env(e.Getenv)
	_, _ = env.RecordLedger(dir), env.RecordDesktop(dir) // a guard's set-up reports these errors
	if other := env.OtherLedger(dir); other != "" {
		e.Note("note: guards that start without XDG_STATE_HOME use another ledger; to see their calls, pass --data %s", hint.Quote(other))
	}
}

// StateDir returns the absolute path of dir or, if dir is empty, of the default data directory of
// `guard`.
func (e *Env) StateDir(dir string) (string, error) {
	if dir == "" {
		dir = workstation.Env(e.Getenv).DefaultDir()
	}
	switch {
	case strings.HasPrefix(dir, "~/"):
		return filepath.Abs(filepath.Join(e.Getenv("HOME"), dir[2:]))
	case dir != "":
		return filepath.Abs(e.ResolvePath(dir))
	}
	return "", clierr.Usage("there is no default data directory, because HOME is not set", clierr.SpecifyDirectory)
}

// findStateLedger returns the default data directory of `effectd guard`, or "" if it has no ledger.
func (e *Env) findStateLedger() string {
	dir, err := e.StateDir("")
	if err == nil {
		_, err = home.Open(dir, "")
	}
	if err != nil {
		return ""
	}
	return dir
}

// LookupUser looks up a user in the data directory's user list.
func LookupUser(h *home.Home, tenant events.Tenant, name events.Principal) (events.User, error) {
	users, err := h.Users()
	if err != nil {
		return events.User{}, err
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == tenant && u.Principal == name })
	if i < 0 {
		return events.User{}, ExplainUnknownUser(fmt.Errorf("%s/%s: %w", tenant, name, home.ErrUnknownUser), string(name))
	}
	return users[i], nil
}

// ExplainUnknownUser adds a hint to the error of a command that takes a user's name and --tenant.
func ExplainUnknownUser(err error, name string) error {
	if tenant, user, hasTenant := strings.Cut(name, "/"); hasTenant {
		return clierr.Hint(err, "specify the tenant separately: --tenant %s %s", hint.Quote(tenant), hint.Quote(user))
	}
	return clierr.Hint(err, "check the name and --tenant; to list the users, run: %s", hint.New("user list", ""))
}
