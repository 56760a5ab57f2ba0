package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/projector"
)

// MoveResult describes a completed [Move].
type MoveResult struct {
	LedgerID string `json:"ledger_id"`
	From     string `json:"from"`
	To       string `json:"to"`
	Seq      uint64 `json:"seq"`    // sequence number of the log's last entry
	Copied   bool   `json:"copied"` // the ledger was copied to the destination
}

// Move retires the data directory of a stopped node by writing a tombstone to it, so that no node
// can start there again.
//
// If dir is set, Move also copies the ledger to dir. Otherwise the owner must copy the ledger
// manually, and the tombstone proves that the copy contains the whole history. If Move is
// interrupted, calling it again resumes the move.
func Move(ctx context.Context, opts site.Options, to, dir string) (r MoveResult, err error) {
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
	opts = site.WithDefaults(opts)
	opts.Listen = "127.0.0.1:0"
	d, err := site.LockDirectory(opts, h)
	if err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	n := &offlineNode{dir: d}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	m, err := n.newTombstone(ctx)
	if err == nil {
		err = n.requireConfirmedPlace()
	}
	if err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	m.To, m.At = to, site.Now().Wall
	r = MoveResult{LedgerID: string(m.LedgerID), From: n.dir.Home.Dir(), To: to, Seq: m.Seq, Copied: dir != ""}
	if dir != "" && site.PathExists(dir) {
		return r, fmt.Errorf("move: %s already exists; specify a new directory", dir)
	}
	if dir != "" && site.IsWithin(n.dir.Home.Dir(), dir) {
		return r, fmt.Errorf("move: %s is inside the data directory that is being moved; specify a destination outside that directory", dir)
	}
	if err := n.withdrawConfirmation(); err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	if err := n.dir.Home.Leave(m); err != nil {
		return r, fmt.Errorf("move: %w", err)
	}
	if dir == "" {
		return r, nil
	}
	next := dir + ".moving"
	err = n.copyToStagingDir(next, dir)
	if err == nil {
		err = os.Rename(next, dir)
	}
	// No node can start from a partial copy, because the copy contains the tombstone and has a
	// temporary name.
	if err != nil {
		return r, errors.Join(fmt.Errorf("move: %w", err), os.RemoveAll(next), n.dir.Home.Arrived())
	}
	// From this point on, the ledger can run only in the new directory, even if finishMove fails.
	return r, finishMove(dir)
}

// newTombstone returns a new tombstone that records where the log currently ends.
func (n *offlineNode) newTombstone(ctx context.Context) (m home.Moved, err error) {
	m.LedgerID = n.dir.Home.LedgerID()
	if n.dir.Home.Elsewhere() { // a log on an external server does not move with the directory
		return m, nil
	}
	log, err := n.openLog(ctx)
	if err != nil {
		return m, err
	}
	if err := CheckAnchor(ctx, n.dir.Options, log); err != nil {
		return m, err
	}
	// The outside mark stays behind, so it could not reveal a rollback after the move.
	if _, err := trust.RequireMarks(ctx, marks.Stream{Log: log}, trust.OutsideMarks(n.dir)...); err != nil {
		return m, fmt.Errorf("%w; for the next step, run: effectd doctor --data %s", err, words.ShellWord(n.dir.Home.Dir()))
	}
	if m.Seq, err = log.Last(ctx); err != nil {
		return m, err
	}
	entries, err := log.Read(ctx, m.Seq, 1)
	if err == nil && len(entries) == 0 {
		err = trust.NewDistrustError(m.Seq, "missing")
	}
	if err == nil {
		m.SHA256 = entries[0].SHA256
	}
	return m, err
}

// requireConfirmedPlace returns an error if the ledger's location is not confirmed. If no location
// has been recorded yet, it records the current one, so that copies can be detected.
func (n *offlineNode) requireConfirmedPlace() error {
	recorded, current, mismatch, err := n.dir.Home.Place(n.dir.Config)
	switch {
	case err != nil:
		return err
	case mismatch != "":
		return fmt.Errorf("%s: %s; confirm the directory's location first by running: effectd ledger confirm-place --data %s", n.dir.Home.Dir(), mismatch, words.ShellWord(n.dir.Home.Dir()))
	case recorded.Same(current):
		return nil
	}
	return n.dir.Home.Settle(n.dir.Config, current.Confirmed)
}

// withdrawConfirmation removes a confirmation that is not logged yet, because it would override the
// tombstone. It fails if the confirmation records more than the location.
func (n *offlineNode) withdrawConfirmation() error {
	h := n.dir.Home
	_, current, _, err := h.Place(n.dir.Config)
	c := current.Confirmed
	if err != nil || c == nil {
		return err
	}
	if c.HistoryMissing || len(c.AlreadySent) > 0 || len(c.Allowed) > 0 {
		return fmt.Errorf("%s: the last confirm-place is not in the log yet, and a move would lose it; run this directory's node until "+
			"it is the leader, stop it, and repeat the move", h.Dir())
	}
	return h.Settle(n.dir.Config, nil)
}

// copyToStagingDir copies the data directory to the staging directory `next`. It records the final
// path `dir` as the copy's location, because the caller renames `next` to `dir` afterward.
func (n *offlineNode) copyToStagingDir(next, dir string) error {
	if err := os.RemoveAll(next); err != nil {
		return err
	}
	checkpoints := filepath.Join(filepath.Base(n.dir.Home.ProjectionDir()), projector.CheckpointDir)
	if err := copyTree(next, n.dir.Home.Dir(), "lock", nodefile.Name, "place.json", checkpoints); err != nil {
		return err
	}
	h, c, err := home.Load(next, "")
	if err != nil {
		return err
	}
	if from := n.dir.Config.Archive.Dir; from != c.Archive.Dir && c.Archive.Dir != "" && !site.IsWithin(n.dir.Home.Dir(), from) {
		return fmt.Errorf("after the move, archive.dir would refer to %s instead of %s; set it to an absolute path in effectd.yaml", c.Archive.Dir, from)
	}
	if err := h.SettleBeside(c, filepath.Base(dir), &home.Confirmation{Allowed: []events.OperationName{}}); err != nil {
		return err
	}
	return errors.Join(syncTree(next), atomicfile.Sync(filepath.Dir(dir)))
}

// finishMove removes the tombstone from the copy.
func finishMove(dir string) error {
	err := atomicfile.Sync(filepath.Dir(dir))
	if err == nil {
		var h *home.Home
		if h, err = home.Open(dir, ""); err == nil {
			err = h.Arrived()
		}
	}
	if err != nil {
		return fmt.Errorf("the ledger was moved to %s, but the last step of the move failed (you must still use the new location): %w", dir, err)
	}
	return nil
}

// copyTree copies a directory tree, preserving permissions and symbolic links.
func copyTree(to, from string, without ...string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		isOmitted := slices.Contains(without, name)
		if isOmitted && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || isOmitted {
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
