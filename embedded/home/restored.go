package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/objectstore"
)

// A Restoration is the content of restored.json. The file exists from the start of a restore from a
// backup, or from the acceptance of a copied directory, until the owner hands the original's backup
// and archive over to this directory. The original may still be running until then, so neither is
// written.
type Restoration struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	// Backups lists the locations under which the original's backup is known.
	Backups []string `json:"backups"`
	// Entry is the entry that recorded the restore. The original does not have it.
	Entry RestoredEntry `json:"entry,omitzero"`
	// Copied is set if the directory was copied. Entry is then zero until the log has the copy's gap.
	Copied bool `json:"copied,omitzero"`
	// Server is the URL of the external server to which the log was restored, if any.
	Server string `json:"server,omitzero"`
	// Finished is set once the log has been restored, and Confirmed once the ledger may write to it.
	Finished  bool `json:"finished,omitzero"`
	Confirmed bool `json:"confirmed,omitzero"`
	// Shared is set once the ledger's other nodes have been told of the restore. The file then outlasts
	// the handover, with Taken set, so that this node tells them of that too.
	Shared bool `json:"shared,omitzero"`
	Taken  bool `json:"taken,omitzero"`
}

// TakeBackupWarning accompanies every mention of --take-backup.
const TakeBackupWarning = "--take-backup stops the original, which must never run again; a separate ledger, such as staging, needs its own backup"

// A RestoredEntry identifies an entry that only a restored ledger has. A backup or an archive that
// contains the entry was written by that ledger, and not by its original.
type RestoredEntry struct {
	Seq    uint64        `json:"seq"`
	SHA256 events.Digest `json:"sha256"`
}

func (h *Home) restorationFile() string { return filepath.Join(h.dir, "restored.json") }

// Restoration reads restored.json. It returns nil if the file does not exist, or if the backup has
// been taken.
func (h *Home) Restoration() (*Restoration, error) {
	r, err := h.LastRestoration()
	if r == nil || r.Taken {
		return nil, err
	}
	return r, nil
}

// SetRestoration replaces restored.json.
func (h *Home) SetRestoration(r Restoration) error {
	return writeJSON(h.restorationFile(), r, fileMode)
}

// LastRestoration is like [Home.Restoration], but also returns a restoration that has Taken set.
func (h *Home) LastRestoration() (*Restoration, error) {
	r := &Restoration{}
	if found, err := readJSON(h.restorationFile(), r); !found {
		return nil, err
	}
	if r.V != events.Format {
		return nil, fmt.Errorf("%s: unknown version", h.restorationFile())
	}
	return r, nil
}

// UpdateRestoration changes restored.json, if it exists.
func (h *Home) UpdateRestoration(change func(*Restoration)) error {
	r, err := h.Restoration()
	if err != nil || r == nil {
		return err
	}
	change(r)
	return h.SetRestoration(*r)
}

// TakeBackup lets the ledger write to the backup and the archive that its settings name.
func (h *Home) TakeBackup() error {
	if r, _ := h.LastRestoration(); r != nil && r.Shared { // a damaged file is removed
		r.Taken = true
		return h.SetRestoration(*r)
	}
	return removeFile(h.restorationFile())
}

// withhold removes the original's backup from the settings of a restored ledger, and marks its
// archive as read-only.
func (h *Home) withhold(c *Config) error {
	r, err := h.Restoration()
	if err != nil || r == nil {
		return err
	}
	c.restored, c.Archive.withheld = true, true
	c.restoredEntry = r.Entry
	if slices.ContainsFunc(r.Backups, func(b string) bool { return isSameLocation(b, c.Backup) }) {
		c.withheldBackup, c.Backup = c.Backup, ""
	}
	return nil
}

func isSameLocation(a, b string) bool {
	isAbsoluteForm := b != "" && a == AbsoluteLocation(b)
	return strings.TrimRight(a, "/") == strings.TrimRight(b, "/") || isSameDir(a, b) || isAbsoluteForm
}

// AbsoluteLocation returns the location of a backup in a form that does not depend on the working
// directory.
func AbsoluteLocation(location string) string {
	if abs, err := filepath.Abs(location); err == nil && !objectstore.IsURL(location) {
		return abs
	}
	return location
}

// IsRestored reports whether the ledger was restored from a backup that it has not taken over yet.
// In that case Backup is empty, unless the settings name another location than the original's.
func (c Config) IsRestored() bool { return c.restored }

// WithheldBackup returns the configured backup if it was removed from Backup, and otherwise "".
func (c Config) WithheldBackup() string { return c.withheldBackup }

// RestoredEntry returns [Restoration.Entry], which is zero until the log has been restored.
func (c Config) RestoredEntry() RestoredEntry { return c.restoredEntry }

// IsWithheld reports whether the archive belongs to the original of a restored ledger. Such
// an archive is only read, and is no mark unless it contains [Config.RestoredEntry].
func (c ArchiveConfig) IsWithheld() bool { return c.withheld }

// RestoreOptions configures [BeginRestore].
type RestoreOptions struct {
	Data, Config string
	LedgerID     events.LedgerID
	Backups      []string // see [Restoration.Backups]
	External     bool     // the log will be on an external NATS server
	Now          events.Instant
	KeepConfig   bool // the configuration directory is complete, and may be read-only
}

// CheckRestorable returns [ErrExists] if the directory contains a ledger that a restore must not
// replace. A restore may be repeated if it did not finish. It may also be repeated to an external
// server if it was made on the embedded one, and the ledger has never been allowed to write.
func CheckRestorable(dir string, external bool) error {
	h := newHome(dir, "")
	r, err := h.Restoration()
	switch {
	case err != nil:
		return err
	case r != nil && !r.Confirmed && (!r.Finished || external && exists(h.NATSDir())):
		return nil
	}
	for _, path := range []string{h.identityFile(), h.unfinishedInitFile(), h.NATSDir(), h.AnchorDir()} {
		if exists(path) {
			return fmt.Errorf("%s: a ledger %w", dir, ErrExists)
		}
	}
	return nil
}

// BeginRestore creates the data directory of a ledger that is being restored from a backup. It
// calls `fill` to write the keys and the configuration files. The caller must restore the log
// afterwards, and then set [Restoration.Finished].
func BeginRestore(o RestoreOptions, fill func(*Home) error) (*Home, error) {
	h := newHome(o.Data, o.Config)
	err := atomicfile.MkdirAll(h.dir, dirMode)
	if err == nil && !o.KeepConfig {
		err = atomicfile.MkdirAll(h.OperationsDir(), dirMode)
	}
	if err != nil {
		return nil, err
	}
	lock, err := Acquire(h.dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Release() }()
	if err := CheckRestorable(h.dir, o.External); err != nil {
		return nil, err
	}
	r := &Restoration{V: events.Format, LedgerID: o.LedgerID, Backups: o.Backups}
	switch before, err := h.Restoration(); {
	case err != nil:
		return nil, err
	case before != nil && before.LedgerID != o.LedgerID:
		return nil, fmt.Errorf("%s: a restore of another ledger %w", h.dir, ErrExists)
	case before != nil:
		r.Backups = append(before.Backups, o.Backups...)
		if err := h.removeEarlierAttempt(before, o.Backups); err != nil {
			return nil, err
		}
	}
	h.identity = identity{V: events.Format, LedgerID: o.LedgerID, Created: o.Now, NodeID: newNodeID(), External: o.External}
	if exists(h.identityFile()) {
		if err := h.readIdentity(h.identityFile()); err != nil {
			return nil, err
		}
		h.identity.External = o.External
	}
	for _, step := range []func() error{
		func() error { return h.SetRestoration(*r) },
		func() error { return os.RemoveAll(h.NATSDir()) }, // it holds nothing but an earlier attempt
		func() error { return makeDir(h.KeysDir()) },
		func() error { return fill(h) },
		func() error {
			return errors.Join(makeDir(h.ProjectionDir()), makeDir(h.AnchorDir()), makeDir(h.SpoolDir()))
		},
		func() error { return h.writeIdentity(h.identityFile()) },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// removeEarlierAttempt removes what a repeated restore would mistake for remains of the lost ledger: a
// store with an empty queue, and the marks of a recovery entry that the backup lacks. Those marks are
// evidence if they are older than the attempt's entry, or stem from another backup.
func (h *Home) removeEarlierAttempt(r *Restoration, backups []string) error {
	paths := []string{h.NATSDir() + ".new"}
	isSameBackup := len(r.Backups) > 0 && len(backups) > 0 && r.Backups[0] == backups[0] // the first is the source
	if r.Entry.Seq > 0 && isSameBackup {
		paths = append(paths, h.ProjectionDir(), h.TreeDir(), h.defaultAnchorDir(), filepath.Join(h.dir, fmt.Sprint("reached-", r.Entry.Seq)))
	}
	var errs []error
	for _, path := range paths {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}

// OpenKeys opens a directory that has only a lost ledger's keys and configuration files, which is
// enough to configure a NATS server for that ledger.
func OpenKeys(dir string) (*Home, error) {
	h := newHome(dir, "")
	text, err := ReadText(h.HeadKeyFile())
	if err != nil || !exists(h.UsersFile()) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNotLedger)
	}
	defer clear(text)
	key, err := checkpoint.ParseKey(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.HeadKeyFile(), err)
	}
	h.identity = identity{V: events.Format, LedgerID: key.Verifier.Ledger}
	return h, nil
}
