package tree

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// ErrAbsent is returned when the requested event or tree size is beyond the end of the tree.
var ErrAbsent = errors.New("the Merkle tree does not include the requested log position yet")

// A Tree is an open Merkle tree store. It is safe for concurrent use.
type Tree struct {
	dir  string
	opts projector.Options

	growing  sync.Mutex // held while entries are added
	frontier checkpoint.Frontier
	partial  []byte // the last chunk of hashes, if it is not full

	mu   sync.RWMutex // guards `rows` and `tip`; must be locked after `growing`
	rows *projector.Rows
	tip  tip
}

// tip records the log position of the tree's last leaf.
type tip struct {
	V        int             `json:"v"`
	Size     int64           `json:"size"` // number of leaves
	Position events.Position `json:"position"`
	Entry    events.Digest   `json:"entry_sha256"`
	Time     events.Instant  `json:"time"`
}

// Open opens the tree in dir. If the stored tree is unusable, Open deletes it, and the next call to
// [Tree.Follow] rebuilds it.
func Open(dir string, opts projector.Options) (*Tree, error) {
	t := &Tree{dir: dir, opts: opts}
	err := t.open()
	if errors.Is(err, projector.ErrRebuild) {
		err = t.reset()
	}
	if err != nil {
		return nil, fmt.Errorf("open tree: %w", err)
	}
	return t, nil
}

// open opens and loads the store. The caller must have exclusive access to t.
func (t *Tree) open() error {
	rows, err := projector.OpenRows(t.dir, t.opts)
	if err != nil {
		return err
	}
	t.rows = rows
	if err := t.load(); err != nil {
		return errors.Join(fmt.Errorf("%w: %w", projector.ErrRebuild, err), rows.Close())
	}
	return nil
}

// reset deletes the stored tree and opens an empty one in its place (invariant G1).
func (t *Tree) reset() error {
	if t.rows != nil {
		_ = t.rows.Close() // the store is about to be deleted
	}
	if err := projector.Reset(t.dir, t.opts); err != nil {
		return err
	}
	return t.open()
}

// Renew replaces the tree with an empty one. Call it if the tree contradicts the log.
func (t *Tree) Renew() error {
	t.growing.Lock()
	defer t.growing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reset()
}

// Close flushes and closes the tree.
func (t *Tree) Close() error {
	t.growing.Lock()
	defer t.growing.Unlock()
	return t.rows.Close()
}

// Tip returns the sequence number of the last entry in the tree, or 0 if the tree is empty.
func (t *Tree) Tip() uint64 { return t.currentTip().Position.Seq }

// Size returns the number of leaves.
func (t *Tree) Size() int64 { return t.currentTip().Size }

func (t *Tree) currentTip() tip {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.tip
}

// logReader reads entries from the log.
type logReader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Recent(events.Digest) (events.Stored, bool)
}

// Follow extends the tree up to the entry with the given sequence number and digest.
//
// If the store has failed, Follow reopens it. If the store still cannot be written, or if the tree
// does not match the log, Follow makes one attempt to rebuild the tree. An error therefore means
// that the log could not be read or the disk could not be written.
func (t *Tree) Follow(ctx context.Context, log logReader, end uint64, sha events.Digest) error {
	err := t.follow(ctx, log, end, sha)
	if err == nil || errors.Is(err, errLogRead) {
		return err
	}
	if !errors.Is(err, errMismatch) {
		if again := t.reopen(); again != nil {
			return errors.Join(err, again)
		}
		if err = t.follow(ctx, log, end, sha); err == nil || errors.Is(err, errLogRead) || vfs.IsNoSpaceError(err) {
			return err
		}
	}
	if renewed := t.Renew(); renewed != nil {
		return errors.Join(err, renewed)
	}
	return t.follow(ctx, log, end, sha)
}

// reopen reopens a failed store at its last durable position.
func (t *Tree) reopen() error {
	t.growing.Lock()
	defer t.growing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.rows.Close() // ignore the error, because the store is already known to have failed
	err := t.open()
	if errors.Is(err, projector.ErrRebuild) {
		err = t.reset()
	}
	return err
}

var (
	// errMismatch is returned when the tree's last entry differs from the log's.
	errMismatch = errors.New("the Merkle tree was built from a different log")
	// errLogRead wraps log read errors, which must not trigger a rebuild of the tree.
	errLogRead = errors.New("cannot read the log to extend the Merkle tree")
)

func (t *Tree) follow(ctx context.Context, log logReader, end uint64, sha events.Digest) error {
	t.growing.Lock()
	defer t.growing.Unlock()
	for {
		last := t.currentTip()
		at := last.Position.Seq
		switch {
		case at > end, at == end && end > 0 && last.Entry != sha:
			return errMismatch
		case at == end:
			return nil
		}
		entries, err := eventlog.Since(ctx, log, at+1, eventlog.Tip{Seq: end, SHA256: sha}, 0)
		entries = entries[:min(uint64(len(entries)), end-at)]
		switch {
		case len(entries) > 0 && at > 0 && entries[0].Prev != last.Entry:
			return errMismatch
		case len(entries) > 0:
			err = t.appendEntries(entries)
		case err == nil:
			err = fmt.Errorf("%w: %w: the server has not returned entry %d yet", errLogRead, eventlog.ErrUnavailable, at+1)
		default:
			err = fmt.Errorf("%w: %w", errLogRead, err)
		}
		if err != nil {
			return err
		}
	}
}

// Head returns the tree's current head, or false if the tree is empty.
func (t *Tree) Head(of events.LedgerID) (checkpoint.Head, bool, error) {
	at := t.currentTip()
	if at.Size == 0 {
		return checkpoint.Head{}, false, nil
	}
	root, err := t.Root(at.Size)
	return checkpoint.Head{LedgerID: of, Size: at.Size, Root: root, Position: at.Position, Entry: at.Entry, Time: at.Time}, true, err
}

// Root returns the root hash of the tree over the first `size` events.
func (t *Tree) Root(size int64) (tlog.Hash, error) {
	if err := t.checkSize(size); err != nil {
		return tlog.Hash{}, err
	}
	return tlog.TreeHash(size, t)
}

// Inclusion returns an inclusion proof for a leaf in the tree over the first `size` events.
func (t *Tree) Inclusion(size, leaf int64) (tlog.RecordProof, error) {
	if err := t.checkSize(size); err != nil {
		return nil, err
	}
	if leaf < 0 || leaf >= size {
		return nil, ErrAbsent
	}
	return tlog.ProveRecord(size, leaf, t)
}

// Consistency returns a proof that the tree of the given size extends the tree of the earlier size.
func (t *Tree) Consistency(size, earlier int64) (tlog.TreeProof, error) {
	if err := t.checkSize(size); err != nil {
		return nil, err
	}
	if earlier < 1 || earlier > size {
		return nil, ErrAbsent
	}
	return tlog.ProveTree(size, earlier, t)
}

func (t *Tree) checkSize(size int64) error {
	if size < 1 || size > t.currentTip().Size {
		return ErrAbsent
	}
	return nil
}
