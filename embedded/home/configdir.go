package home

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
)

const usersName = "users.yaml"

// ErrUsersInConfig is returned by the methods that modify the user list if that list is in the
// configuration directory, which its owner maintains.
var ErrUsersInConfig = errors.New("the user list is in the configuration directory, so commands cannot change it")

// UsersFile returns the path of the user list. That is users.yaml in the data directory, unless only
// the configuration directory has such a file.
func (h *Home) UsersFile() string {
	own := h.ownUsersFile()
	if exists(own) {
		return own
	}
	shared := filepath.Join(h.config, usersName)
	if !h.hasConfigDir {
		b, _ := h.Basis() // an unreadable file is reported when the node loads its files
		shared = b.SharedUsers
	}
	if shared != "" && exists(shared) {
		return shared
	}
	return own
}

func (h *Home) ownUsersFile() string { return filepath.Join(h.dir, usersName) }

// HasUsersInConfig reports whether the user list is in a separate configuration directory.
func (h *Home) HasUsersInConfig() bool { return h.UsersFile() != h.ownUsersFile() }

// RememberConfigDir lets a later [Open] without a configuration directory find the user list in
// this one. It also records whether the node watches the directory.
func (h *Home) RememberConfigDir(isWatched bool) (err error) {
	file := ""
	if h.ConfigName() != "" {
		if file, err = filepath.Abs(filepath.Join(h.config, usersName)); err != nil {
			return err
		}
	}
	return h.Rebase(func(b *Basis) { b.SharedUsers, b.Watched = file, isWatched })
}

// LoadedConfigDir returns the separate configuration directory that was last loaded. It returns ""
// if there was none, or if it no longer exists.
func (h *Home) LoadedConfigDir() string {
	b, _ := h.Basis() // an unreadable file is reported when the node loads its files
	dir := b.Config
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(h.dir, dir)
	}
	if b.Config == "" || !exists(dir) {
		return ""
	}
	return dir
}

// CheckUnwatched returns an error if the node last started with --watch. A command must not write
// to the rules then, because the node would record the result as the owner's next revision.
func (h *Home) CheckUnwatched() error {
	b, err := h.Basis()
	if err == nil && b.Watched {
		err = errors.New("the node was started with --watch, so its rules change only by revision; edit the files, and raise \"revision\" in effectd.yaml")
	}
	return err
}

// CheckUserList returns [ErrNotFetched] if the node has no user list.
func (h *Home) CheckUserList() error {
	if !h.HoldsFiles() {
		return fmt.Errorf("%s: %w", h.dir, ErrNotFetched)
	}
	return nil
}

// lockUsers locks the user list for a change, and returns its users.
func (h *Home) lockUsers() (users []events.User, unlock func(), err error) {
	if err := h.CheckUserList(); err != nil {
		return nil, nil, err
	}
	if unlock, err = h.lockUsersFile(); err != nil {
		return nil, nil, err
	}
	if users, err = h.Users(); err != nil {
		unlock()
		return nil, nil, err
	}
	return users, unlock, nil
}

// lockUsersFile is like lockKeys, but fails with [ErrUsersInConfig] if the list must not be changed.
func (h *Home) lockUsersFile() (unlock func(), err error) {
	if h.HasUsersInConfig() {
		return nil, fmt.Errorf("%s: %w; edit the file at its source", h.UsersFile(), ErrUsersInConfig)
	}
	return h.lockKeys()
}

// HoldsRules reports whether the node has any files to load into the log. Unlike
// [Home.HoldsFiles], it is also true for a joined node that has a policy but no user list.
func (h *Home) HoldsRules() bool { return h.HoldsFiles() || exists(h.PolicyFile()) }

// IgnoredFiles describes the rules in the configuration directory that the node does not read.
func (h *Home) IgnoredFiles() (reasons []string) {
	shared := filepath.Join(h.config, usersName)
	if text, err := os.ReadFile(shared); err == nil {
		if own, err := os.ReadFile(h.ownUsersFile()); err == nil && !bytes.Equal(own, text) {
			reasons = append(reasons, shared+" is ignored, because the node uses "+h.ownUsersFile()+"; remove one of the two files")
		}
	}
	if files, _, _ := h.OperationFiles(); len(files) > 0 && !h.HoldsRules() {
		reasons = append(reasons, "the files in "+h.OperationsDir()+" are ignored, because "+h.PolicyFile()+" is missing; add the policy")
	}
	return reasons
}

// FilesDigest returns a digest that changes whenever a configuration file, other than a secret,
// changes. It reads the content through symbolic links, and treats an error as content.
func (h *Home) FilesDigest() events.Digest {
	files, _, err := h.OperationFiles()
	parts := []string{fmt.Sprint(err)}
	for _, file := range append(files, h.ConfigFile(), h.PolicyFile(), h.RetiredFile(), filepath.Join(h.config, usersName)) {
		text, err := os.ReadFile(file)
		parts = append(parts, file, string(events.DigestBytes(text)), fmt.Sprint(err))
	}
	return events.DigestBytes(fmt.Appendf(nil, "%q", parts))
}
