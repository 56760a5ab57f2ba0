// Package dev finds and creates the ledger of a project for `effectd dev`, and summarizes its effects.
package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// TokenFile returns the file from which the libraries read their token.
func TokenFile(data string) string { return filepath.Join(data, "token") }

// Nearest returns the nearest directory with the same name as the absolute path `data`, from its parent
// upward. If there is none, it returns `data`.
func Nearest(data string) string {
	for dir := filepath.Dir(data); ; dir = filepath.Dir(dir) {
		candidate := filepath.Join(dir, filepath.Base(data))
		if info, err := os.Stat(candidate); err == nil && info.IsDir() {
			return candidate
		}
		if dir == filepath.Dir(dir) {
			return data
		}
	}
}

// Discover is like [Nearest], but refuses a directory or link that belongs to neither this user nor root.
func Discover(data string) (string, error) { return discoverAs(os.Getuid(), data) }

func discoverAs(user int, data string) (string, error) {
	nearest := Nearest(data)
	for _, read := range []func(string, *syscall.Stat_t) error{syscall.Lstat, syscall.Stat} {
		var stat syscall.Stat_t
		if read(nearest, &stat) == nil && stat.Uid != 0 && int(stat.Uid) != user {
			return "", clierr.Hint(fmt.Errorf("%s belongs to another user", nearest), "select a directory that you trust with --data or EFFECTD_DATA")
		}
	}
	return nearest, nil
}

// IsOwn reports whether a file belongs to this user. Anyone can put a ledger in a shared parent such as
// /tmp, and its operations can run programs.
func IsOwn(file string) bool {
	var stat syscall.Stat_t
	return syscall.Stat(file, &stat) == nil && int(stat.Uid) == os.Getuid()
}

// Prepare creates a ledger, or finishes an interrupted creation, unless the directory has one.
func Prepare(ctx context.Context, data string) (isNew bool, err error) {
	h, err := home.Open(data, "")
	if errors.Is(err, home.ErrNotLedger) {
		if err := checkNoRemnant(data); err != nil {
			return false, err
		}
	}
	if errors.Is(err, home.ErrNotLedger) || errors.Is(err, home.ErrUnfinished) {
		return true, create(ctx, data)
	}
	if err != nil {
		return false, err
	}
	basis, err := h.Basis()
	if err != nil {
		return false, err
	}
	// The files in such a directory are not the owner's rules, and must not replace them.
	if h.Elsewhere() || h.Joined() || basis.Config != "" || basis.Watched {
		return false, clierr.Hint(fmt.Errorf("the ledger in %s runs with --nats, --config or --watch, which dev does not support", data),
			"start it as before, or select another directory with --data")
	}
	return false, ignoreInGit(data, "/token\n")
}

func create(ctx context.Context, data string) error {
	if err := atomicfile.MkdirAll(data, 0o700); err != nil {
		return err
	}
	if err := HideState(data); err != nil { // before there are any keys
		return err
	}
	_, err := embedded.Init(ctx, embedded.InitOptions{Data: data, Profile: home.ProfileService})
	return err
}

// checkNoRemnant refuses the remains of a ledger, because a new one would run its keys again.
func checkNoRemnant(data string) error {
	remnant, err := home.FindRemnant(data)
	if err != nil || remnant == "" {
		return err
	}
	if err := home.Unlocked(data); err != nil { // another process is creating the ledger
		return err
	}
	return clierr.Hint(fmt.Errorf("%s has no ledger.json, but %s may belong to an earlier ledger", data, remnant),
		"restore the missing files; for a new ledger, in which every key runs again, keep only .gitignore, policy.cedar, retired.yaml, operations and secrets")
}
