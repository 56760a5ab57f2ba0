package offline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/projector/anchor"
)

// PendingPaths returns those of a configuration directory and an anchor directory that a data
// directory does not use yet. Each argument and result can be empty.
func PendingPaths(h *home.Home, config, anchorDir string) (pendingConfig, pendingAnchor string) {
	if config != "" && !isSamePath(config, h.LoadedConfigDir()) && !isSamePath(config, h.Dir()) {
		pendingConfig = config
	}
	if anchorDir != "" && !isSamePath(anchorDir, h.AnchorDir()) {
		pendingAnchor = anchorDir
	}
	return pendingConfig, pendingAnchor
}

func isSamePath(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// TakePaths moves the configuration files and the anchor of a restored directory to the given
// directories, unless those are empty. A restore does not use the lost node's directories unasked,
// because a drill would then change the original's files, and read its secrets.
//
// The restore must be unconfirmed, because only the first confirmation compares the files with the log.
// An interrupted call can be repeated.
func TakePaths(data, config, anchorDir string) (err error) {
	h, err := home.Open(data, "")
	if err != nil {
		return err
	}
	config, anchorDir = PendingPaths(h, config, anchorDir)
	if config == "" && anchorDir == "" {
		return nil
	}
	switch r, err := h.Restoration(); {
	case err != nil:
		return err
	case r == nil || !r.Finished || r.Confirmed || r.Copied || readRestoreReport(h) == nil:
		return errors.New("--config and --anchor apply only to the first confirmation after recover --from; leave them out")
	case config != "" && h.LoadedConfigDir() != "":
		return fmt.Errorf("the ledger was restored with the configuration directory %s; leave --config out", h.LoadedConfigDir())
	}
	lock, err := home.Acquire(h.Dir())
	if err != nil {
		return fmt.Errorf("%w; stop the node, because --config and --anchor move its files", err)
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if anchorDir != "" {
		if err := moveAnchor(h, anchorDir); err != nil {
			return fmt.Errorf("move the anchor to %s: %w", anchorDir, err)
		}
	}
	if config != "" {
		if err := moveConfig(h, config); err != nil {
			return fmt.Errorf("move the configuration to %s: %w", config, err)
		}
	}
	return nil
}

// moveAnchor replaces the lost node's anchor, as a recovery that accepts a loss does.
func moveAnchor(h *home.Home, dir string) error {
	former := h.AnchorDir()
	mark, err := anchor.Read(vfs.Default, former)
	if err != nil {
		return err
	}
	if other, err := anchor.Read(vfs.Default, dir); err == nil && other.LedgerID != mark.LedgerID {
		return fmt.Errorf("the directory has the anchor of ledger %s; use another directory", other.LedgerID)
	}
	if err := recreateAnchor(dir, mark); err != nil {
		return err
	}
	if err := h.RememberAnchorDir(dir); err != nil {
		return err
	}
	return os.Remove(filepath.Join(former, "anchor"))
}

// moveConfig gives a directory the restored files that it lacks. One that has a policy keeps its own
// rules, and may be read-only.
func moveConfig(h *home.Home, dir string) error {
	to, err := home.Open(h.Dir(), dir)
	if err != nil {
		return err
	}
	secrets, _ := filepath.Glob(filepath.Join(h.SecretsDir(), "[^.]*")) // the pattern is valid
	rules, _, err := h.OperationFiles()
	if err != nil {
		return err
	}
	rules = append(rules, h.RetiredFile(), h.PolicyFile()) // the policy comes last, because it marks the directory as complete
	files := append(secrets, h.ConfigFile())
	target := func(file string) string {
		name, _ := filepath.Rel(h.Dir(), file) // the file is in that directory
		return filepath.Join(dir, name)
	}
	wanted := files
	if !site.PathExists(to.PolicyFile()) {
		wanted = append(wanted, rules...)
	}
	for _, file := range wanted {
		if err := copyUnlessPresent(file, target(file)); err != nil {
			return err
		}
	}
	if err := yieldUserList(h, filepath.Join(dir, "users.yaml")); err != nil {
		return err
	}
	if err := to.RememberConfigDir(false); err != nil {
		return err
	}
	if err := to.Rebase(func(b *home.Basis) {
		b.Config = to.ConfigName()
		if !haveSameContent(h.PolicyFile(), to.PolicyFile()) {
			b.Policy = home.Revision{}
		}
	}); err != nil {
		return err
	}
	// The log has the rules, but the owner may have written a secret or a setting that differs.
	for _, file := range files {
		if haveSameContent(file, target(file)) {
			rules = append(rules, file)
		}
	}
	for _, file := range rules {
		_ = os.Remove(file) // the node no longer reads it
	}
	return nil
}

// yieldUserList removes the restored user list if the configuration directory has one, which it would
// hide. It keeps a list that the owner has changed.
func yieldUserList(h *home.Home, shared string) error {
	if !site.PathExists(shared) || h.HasUsersInConfig() {
		return nil
	}
	users, err := h.Users()
	if err != nil {
		return err
	}
	basis, err := h.Basis()
	if err != nil {
		return err
	}
	if basis.Users.SHA256 != events.DigestOf(users) {
		return nil
	}
	if err := os.Remove(h.UsersFile()); err != nil {
		return err
	}
	return h.Rebase(func(b *home.Basis) { b.Users = home.Revision{} })
}

func copyUnlessPresent(from, to string) error {
	if site.PathExists(to) || !site.PathExists(from) {
		return nil
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	defer clear(text)
	if err := atomicfile.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(to, text, 0o600)
}

func haveSameContent(a, b string) bool {
	x, errA := os.ReadFile(a)
	y, errB := os.ReadFile(b)
	return errA == nil && errB == nil && string(x) == string(y)
}
