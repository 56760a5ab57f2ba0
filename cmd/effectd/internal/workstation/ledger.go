// Package workstation finds the user's default ledger and desktop.
//
// Some MCP clients start their servers with little more than HOME and PATH. A process that has the
// other variables therefore records their values in files, for the processes that lack them.
package workstation

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// pointerSuffix names the file beside the home's ledger directory that has the path of the ledger
// in XDG_STATE_HOME.
const pointerSuffix = ".path"

// An Env returns the value of an environment variable.
type Env func(name string) string

func (env Env) dirInState() string {
	if state := env("XDG_STATE_HOME"); filepath.IsAbs(state) {
		return filepath.Join(state, "effectd")
	}
	return ""
}

func (env Env) dirInHome() string {
	if env("HOME") == "" {
		return ""
	}
	return filepath.Join(env("HOME"), ".local", "state", "effectd")
}

// DefaultDir returns the default data directory, or "" if there is none. It never passes over a
// ledger that the variables select, because a guard would forget the steps in it.
func (env Env) DefaultDir() string {
	inState := env.dirInState()
	if inState == "" {
		return env.dirWithoutXDG()
	}
	if _, err := os.Stat(env.dirInHome()); err == nil && !hasLedger(inState) && hasLedger(env.dirInHome()) {
		return env.dirInHome()
	}
	return inState
}

// dirWithoutXDG returns the default data directory of a process that lacks XDG_STATE_HOME.
func (env Env) dirWithoutXDG() string {
	inHome := env.dirInHome()
	if inHome == "" || hasLedger(inHome) {
		return inHome
	}
	text, _ := os.ReadFile(inHome + pointerSuffix) // most users have no such file
	if recorded := strings.TrimSuffix(string(text), "\n"); hasLedger(recorded) {
		return recorded
	}
	return inHome
}

// OtherLedger returns the ledger that a process without XDG_STATE_HOME uses, if it exists and is
// not the one in dir. Otherwise it returns "".
func (env Env) OtherLedger(dir string) string {
	other := env.dirWithoutXDG()
	own, _ := os.Stat(dir)
	if info, _ := os.Stat(other); !hasLedger(other) || os.SameFile(own, info) {
		return ""
	}
	return other
}

// RecordLedger makes the ledger in dir the default of processes without XDG_STATE_HOME, if that
// variable selects it and they have no ledger yet.
func (env Env) RecordLedger(dir string) error {
	if dir != env.dirInState() || env.dirInHome() == "" || hasLedger(env.dirWithoutXDG()) {
		return nil
	}
	pointer := env.dirInHome() + pointerSuffix
	if err := atomicfile.MkdirAll(filepath.Dir(pointer), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(pointer, []byte(dir+"\n"), 0o600)
}

// hasLedger also counts a ledger that is damaged or unfinished, which another must not replace.
func hasLedger(dir string) bool {
	if dir == "" {
		return false
	}
	_, err := home.Open(dir, "")
	return !errors.Is(err, home.ErrNotLedger)
}
