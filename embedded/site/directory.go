package site

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
)

// A Directory is a ledger's locked data directory, together with its settings. The lock
// prevents any other process from using the directory (invariant M1).
type Directory struct {
	Options Options
	Home    *home.Home
	Config  home.Config
	lock    *home.Lock
	Closers []func(context.Context) error // called by release, in reverse order

	// FormerAnchorDir is the remembered directory of the anchor, if the options specify another one.
	FormerAnchorDir string

	withdrawRequest func() // nil unless the directory was taken from a running node

	announceMu sync.Mutex // guards node.json
	released   bool       // node.json has been removed permanently
}

// OpenDirectory opens and locks a data directory. It fails if the log is on an external server and
// the options do not specify that server.
func OpenDirectory(o Options) (*Directory, error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return nil, err
	}
	if o.NATSURL == "" && h.Elsewhere() {
		return nil, fmt.Errorf("%s: the log is on an external NATS server; specify the server with --nats and a key with --nkey or --creds", h.Dir())
	}
	return LockDirectory(o, h)
}

// LockDirectory loads the settings and locks the data directory. Unlike [OpenDirectory], it does
// not check whether the log is on an external server.
func LockDirectory(o Options, h *home.Home) (*Directory, error) {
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
	d := newDirectory(o, h, c)
	d.lock = lock
	return d, nil
}

// ReadDirectory opens a data directory without locking it. The configuration directory defaults to
// the one that was last loaded. If only the settings are invalid, it returns the directory too.
func ReadDirectory(o Options) (*Directory, error) {
	h, err := home.Open(o.Data, o.Config)
	if err == nil && o.Config == "" {
		o.Config = h.LoadedConfigDir()
		h, err = home.Open(o.Data, o.Config)
	}
	if err != nil {
		return nil, err
	}
	h.UseBackup(o.Backup)
	c, err := h.LoadConfig()
	return newDirectory(WithDefaults(o), h, c), err
}

func newDirectory(o Options, h *home.Home, c home.Config) *Directory {
	d := &Directory{Options: o, Home: h, Config: c}
	if AnchorDir(o, h) != h.AnchorDir() {
		d.FormerAnchorDir = h.AnchorDir()
	}
	return d
}

// Name returns the name under which this node appears in the log.
func (d *Directory) Name() string { return d.Home.Node(d.Config) }

// RememberAnchorDir makes later commands use the anchor that the options specify. Call it once that
// anchor is known to match the log.
func (d *Directory) RememberAnchorDir() error {
	if err := d.Home.RememberAnchorDir(AnchorDir(d.Options, d.Home)); err != nil {
		return fmt.Errorf("record the anchor's directory: %w", err)
	}
	return nil
}

// OnRelease registers a cleanup function to be called by [Directory.release].
func (d *Directory) OnRelease(close func(context.Context) error) {
	d.Closers = append(d.Closers, close)
}

// Release calls the registered functions in reverse order, and unlocks the directory.
func (d *Directory) Release(ctx context.Context) error {
	if d.withdrawRequest != nil {
		defer d.withdrawRequest()
	}
	var errs []error
	for _, close := range slices.Backward(d.Closers) {
		errs = append(errs, close(context.WithoutCancel(ctx)))
	}
	return errors.Join(append(errs, d.removeNodeFile(), d.lock.Release())...)
}

// WriteNodeFile writes node.json, unless the directory has been released.
func (d *Directory) WriteNodeFile(info nodefile.Info) error {
	d.announceMu.Lock()
	defer d.announceMu.Unlock()
	if d.released {
		return nil
	}
	info.Program = Program
	return nodefile.Write(d.Home.Dir(), info)
}

// removeNodeFile removes node.json and prevents a reload that is still running from recreating the
// file.
func (d *Directory) removeNodeFile() error {
	d.announceMu.Lock()
	defer d.announceMu.Unlock()
	d.released = true
	if err := os.Remove(filepath.Join(d.Home.Dir(), nodefile.Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func NewID() string { return ulid.MustNew(ulid.Now(), rand.Reader).String() }

func DiscardResult[T any](_ T, err error) error { return err }

// Secret returns the value of an operation's secret (see [home.Config.Secret]).
func (d *Directory) Secret(name string) (string, error) {
	if d.Options.Private.Secrets == nil {
		return d.Config.Secret(d.Home.SecretsDir(), name)
	}
	if value := d.Options.Private.Secrets[name]; value != "" {
		return value, nil
	}
	return "", os.ErrNotExist
}
