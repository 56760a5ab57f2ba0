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

// directory is the data directory of a ledger, with its settings, while this process holds its
// lock: no other process works on it (M1).
type directory struct {
	opts   Options
	home   *home.Home
	config home.Config
	lock   *home.Lock
	opened []func(context.Context) error // closes what was opened here

	apart   string // what shows that the directory is not where it was; empty if nothing does
	namable bool   // a name in effectd.yaml is enough for the ledger to go on here
	waits   bool   // the owner has to confirm first that the ledger goes on here

	announcing sync.Mutex // guards node.json
	gone       bool       // it is removed for good
}

// openDirectory opens and locks the directory of a ledger whose log is where the options say.
func openDirectory(o Options) (*directory, error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return nil, err
	}
	if o.NATSURL == "" && h.Elsewhere() {
		return nil, fmt.Errorf("%s: the log is on an external server: name it with --nats, and a key with --nkey", h.Dir())
	}
	return lockDirectory(o, h)
}

// lockDirectory locks a directory, wherever its log is.
func lockDirectory(o Options, h *home.Home) (*directory, error) {
	c, err := h.LoadConfig()
	if err != nil {
		return nil, err
	}
	if c.Format > home.FileFormat {
		o.Logger.Warn("the settings are written for a newer version of effectd: what this one does not know of them is left out", "file", h.ConfigFile(), "format", c.Format)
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
	return &directory{opts: o, home: h, config: c, lock: lock}, nil
}

// Name is what the log calls the node of this directory.
func (d *directory) Name() string { return d.home.Node(d.config) }

// openAnchor reads what is known of the log outside of it. The anchor is nil if it cannot be
// read.
func (d *directory) openAnchor() (*anchor.Anchor, anchor.Mark, error) {
	a, err := anchor.Open(vfs.Default, d.opts.anchorDir(d.home))
	if err != nil {
		return nil, anchor.Mark{}, anchorFault(err)
	}
	mark := a.Load()
	if mark.LedgerID != d.home.LedgerID() {
		return a, mark, distrust(0, "the anchor belongs to another ledger")
	}
	return a, mark, nil
}

// onRelease has what was opened in the directory closed when that is given back.
func (d *directory) onRelease(close func(context.Context) error) { d.opened = append(d.opened, close) }

// release closes what was opened in the directory, the last first, and gives it back.
func (d *directory) release(ctx context.Context) error {
	var faults []error
	for _, close := range slices.Backward(d.opened) {
		faults = append(faults, close(context.WithoutCancel(ctx)))
	}
	return errors.Join(append(faults, d.unannounce(), d.lock.Release())...)
}

// announce writes node.json, unless the directory has been released.
func (d *directory) announce(info nodefile.Info) error {
	d.announcing.Lock()
	defer d.announcing.Unlock()
	if d.gone {
		return nil
	}
	return nodefile.Write(d.home.Dir(), info)
}

// unannounce removes node.json. A reload that finishes later does not write it again.
func (d *directory) unannounce() error {
	d.announcing.Lock()
	defer d.announcing.Unlock()
	d.gone = true
	if err := os.Remove(filepath.Join(d.home.Dir(), nodefile.Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
