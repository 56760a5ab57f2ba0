package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/nodefile"
)

// MoveResult is what was moved.
type MoveResult struct {
	LedgerID string `json:"ledger_id"`
	From     string `json:"from"`
	To       string `json:"to"`
	Seq      uint64 `json:"seq"`    // of the log's last entry
	Copied   bool   `json:"copied"` // the ledger is there already
}

// Move leaves a tombstone in the directory of a stopped node: no node starts there any more.
// With a directory it copies the ledger there, where it goes on; else its owner does, and the
// copy knows by the tombstone that it has the whole history. An interrupted Move is gone on with.
func Move(ctx context.Context, opts Options, to, dir string) (r MoveResult, err error) {
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return r, err
	}
	moved, err := h.Moved()
	if err != nil {
		return r, err
	}
	if moved != nil && moved.To != to {
		return r, fmt.Errorf("%s: %w", h.Dir(), moved)
	}
	opts = opts.withDefaults()
	opts.Listen = "127.0.0.1:0"
	d, err := lockDirectory(opts, h)
	if err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	n := &stopped{dir: d}
	defer func() { err = errors.Join(err, n.dir.release(ctx)) }()
	m, err := n.lastWord(ctx)
	if err == nil {
		err = n.atHome()
	}
	if err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	m.To, m.At = to, now().Wall
	r = MoveResult{LedgerID: string(m.LedgerID), From: n.dir.home.Dir(), To: to, Seq: m.Seq, Copied: dir != ""}
	if dir != "" && there(dir) {
		return r, fmt.Errorf("move: %s exists already: name a directory that does not", dir)
	}
	if dir != "" && inside(n.dir.home.Dir(), dir) {
		return r, fmt.Errorf("move: %s is in the directory that is to be moved: name one outside of it", dir)
	}
	if err := n.dir.home.Leave(m); err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	if dir == "" {
		return r, nil
	}
	next := dir + ".moving"
	err = n.copyTo(next, dir)
	if err == nil {
		err = os.Rename(next, dir)
	}
	if err != nil { // no node starts on what is left of the copy: it has the tombstone, and another name
		return r, errors.Join(fmt.Errorf("move: %w", err), os.RemoveAll(next), n.dir.home.Arrived())
	}
	return r, arrived(dir) // also after an error here the ledger is in the new directory, and only there
}

// inside reports whether a path leads into a directory, whatever links lie on the way.
func inside(dir, path string) bool {
	of, err := os.Stat(dir)
	for up := filepath.Dir(path); err == nil; path, up = up, filepath.Dir(up) {
		if at, err := os.Stat(up); err == nil && os.SameFile(of, at) {
			return true
		}
		if up == path {
			break
		}
	}
	return false
}

// lastWord names the end of the log.
func (n *stopped) lastWord(ctx context.Context) (m home.Moved, err error) {
	m.LedgerID = n.dir.home.LedgerID()
	if n.dir.home.Elsewhere() { // the log stays where it is
		return m, nil
	}
	log, err := n.openLog(ctx)
	if err != nil {
		return m, err
	}
	if err := CheckAnchor(ctx, n.dir.opts, log); err != nil {
		return m, err
	}
	if m.Seq, err = log.Last(ctx); err != nil {
		return m, err
	}
	entries, err := log.Read(ctx, m.Seq, 1)
	if err == nil && len(entries) == 0 {
		err = distrust(m.Seq, "missing")
	}
	if err == nil {
		m.SHA256 = entries[0].SHA256
	}
	return m, err
}

// atHome refuses to move a ledger whose place is not confirmed. A directory that has not noted its
// place yet does so now, so that a copy of it can be recognized.
func (n *stopped) atHome() error {
	was, is, apart, err := n.dir.home.Place(n.dir.config)
	switch {
	case err != nil:
		return err
	case apart != "":
		return fmt.Errorf("%s: %s: first confirm that it goes on there: effectd ledger confirm-place --data %s", n.dir.home.Dir(), apart, n.dir.home.Dir())
	case was.Same(is):
		return nil
	}
	return n.dir.home.Settle(n.dir.config, is.Confirmed)
}

// copyTo copies the whole directory of the ledger. The copy is noted as being at its final place, which it
// reaches by the rename that follows.
func (n *stopped) copyTo(next, dir string) error {
	if err := os.RemoveAll(next); err != nil {
		return err
	}
	if err := copyTree(next, n.dir.home.Dir(), "lock", nodefile.Name, "place.json"); err != nil {
		return err
	}
	h, err := home.Open(next, "")
	if err != nil {
		return err
	}
	c, err := h.LoadConfig()
	if err != nil {
		return err
	}
	if err := h.SettleBeside(c, filepath.Base(dir), &home.Confirmation{Allowed: []events.OperationName{}}); err != nil {
		return err
	}
	return errors.Join(syncTree(next), atomicfile.Sync(filepath.Dir(dir)))
}

// arrived removes the tombstone from the copy.
func arrived(dir string) error {
	err := atomicfile.Sync(filepath.Dir(dir))
	if err == nil {
		var h *home.Home
		if h, err = home.Open(dir, ""); err == nil {
			err = h.Arrived()
		}
	}
	if err != nil {
		return fmt.Errorf("the ledger is in %s now, and goes on there: %w", dir, err)
	}
	return nil
}

// copyTree copies files with their permissions, and links as they are.
func copyTree(to, from string, without ...string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil || slices.Contains(without, name) {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		target := filepath.Join(to, name)
		switch {
		case d.IsDir():
			return os.Mkdir(target, info.Mode().Perm()|0o700)
		case d.Type()&fs.ModeSymlink != 0:
			link, err := os.Readlink(path)
			if err != nil {
				return err
			}
			return os.Symlink(link, target)
		case !d.Type().IsRegular():
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, info.Mode().Perm())
	})
}
