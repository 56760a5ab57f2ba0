package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/projector/anchor"
)

// A dataDirectory is a ledger's locked data directory, together with its settings. The lock
// prevents any other process from using the directory (invariant M1).
type dataDirectory struct {
	opts    Options
	home    *home.Home
	config  home.Config
	lock    *home.Lock
	closers []func(context.Context) error // called by release, in reverse order

	mismatch          string // why the directory appears to be moved or copied, or ""
	canSetPlace       bool   // setting `place` in effectd.yaml would resolve the mismatch
	needsConfirmation bool   // the owner must run `confirm-place` before anything is written

	// formerAnchorDir is the remembered directory of the anchor, if the options specify another one.
	formerAnchorDir string

	announceMu sync.Mutex // guards node.json
	released   bool       // node.json has been removed permanently
}

// openDirectory opens and locks a data directory. It fails if the log is on an external server and
// the options do not specify that server.
func openDirectory(o Options) (*dataDirectory, error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return nil, err
	}
	if o.NATSURL == "" && h.Elsewhere() {
		return nil, fmt.Errorf("%s: the log is on an external NATS server; specify the server with --nats and a key with --nkey or --creds", h.Dir())
	}
	return lockDirectory(o, h)
}

// lockDirectory loads the settings and locks the data directory. Unlike [openDirectory], it does
// not check whether the log is on an external server.
func lockDirectory(o Options, h *home.Home) (*dataDirectory, error) {
	h.UseBackup(o.Backup)
	c, err := h.LoadConfig()
	if err != nil {
		return nil, err
	}
	if c.Format > home.FileFormat {
		o.Logger.Warn("the configuration file is for a newer version of effectd; ignoring unknown settings", "file", h.ConfigFile(), "format", c.Format)
	}
	if o.FailoverTimeout != 0 {
		c.FailoverTimeout = home.Duration(o.FailoverTimeout)
		if err := c.Validate(); err != nil {
			return nil, fmt.Errorf("option FailoverTimeout: %w", err)
		}
	}
	lock, err := home.Acquire(h.Dir())
	if err != nil {
		return nil, err
	}
	d := &dataDirectory{opts: o, home: h, config: c, lock: lock}
	if o.anchorDir(h) != h.AnchorDir() {
		d.formerAnchorDir = h.AnchorDir()
	}
	return d, nil
}

// Name returns the name under which this node appears in the log.
func (d *dataDirectory) Name() string { return d.home.Node(d.config) }

// openAnchor opens the anchor file and returns it together with the log position that it records.
// The returned anchor is nil if the file cannot be read.
func (d *dataDirectory) openAnchor() (*anchor.Anchor, anchor.Mark, error) {
	a, err := anchor.Open(vfs.Default, d.opts.anchorDir(d.home))
	if err != nil {
		return nil, anchor.Mark{}, anchorReadError(err)
	}
	mark := a.Load()
	if mark.LedgerID != d.home.LedgerID() {
		return a, mark, newDistrustError(0, "the anchor belongs to another ledger")
	}
	return a, mark, nil
}

// rememberAnchorDir makes later commands use the anchor that the options specify. Call it once that
// anchor is known to match the log.
func (d *dataDirectory) rememberAnchorDir() error {
	if err := d.home.RememberAnchorDir(d.opts.anchorDir(d.home)); err != nil {
		return fmt.Errorf("record the anchor's directory: %w", err)
	}
	return nil
}

// onRelease registers a cleanup function to be called by [dataDirectory.release].
func (d *dataDirectory) onRelease(close func(context.Context) error) {
	d.closers = append(d.closers, close)
}

// release calls the registered functions in reverse order, and unlocks the directory.
func (d *dataDirectory) release(ctx context.Context) error {
	var errs []error
	for _, close := range slices.Backward(d.closers) {
		errs = append(errs, close(context.WithoutCancel(ctx)))
	}
	return errors.Join(append(errs, d.removeNodeFile(), d.lock.Release())...)
}

// writeNodeFile writes node.json, unless the directory has been released.
func (d *dataDirectory) writeNodeFile(info nodefile.Info) error {
	d.announceMu.Lock()
	defer d.announceMu.Unlock()
	if d.released {
		return nil
	}
	return nodefile.Write(d.home.Dir(), info)
}

// removeNodeFile removes node.json and prevents a reload that is still running from recreating the
// file.
func (d *dataDirectory) removeNodeFile() error {
	d.announceMu.Lock()
	defer d.announceMu.Unlock()
	d.released = true
	if err := os.Remove(filepath.Join(d.home.Dir(), nodefile.Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
