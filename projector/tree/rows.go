package tree

import (
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

const (
	hashesPerChunk = 256 // hashes per row
	// leavesPerFlush is the number of leaves that are added between two flushes of the store. Any
	// leaves that are lost in a crash are recomputed from the log.
	leavesPerFlush = 64 << 10
)

var tipKey = []byte("p")

func hashKey(chunk int64) []byte          { return numberedKey('h', uint64(chunk)) }
func entryKey(seq uint64) []byte          { return numberedKey('e', seq) }
func numberedKey(t byte, n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{t}, n) }

// load reads the tree's log position and the hashes along its right edge from the store. If the
// store is empty, the result is an empty tree.
func (t *Tree) load() error {
	t.tip, t.frontier, t.partial = tip{}, checkpoint.Frontier{}, nil
	text, err := t.get(tipKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	var at tip
	if err := json.Unmarshal(text, &at, json.RejectUnknownMembers(true)); err != nil || at.V != events.Format || at.Size < 1 {
		return errors.New("the stored Merkle tree has an unsupported format")
	}
	if t.frontier, err = checkpoint.Resume(at.Size, tlog.HashReaderFunc(t.readHashesLocked)); err != nil {
		return err
	}
	if count := tlog.StoredHashCount(at.Size); count%hashesPerChunk != 0 {
		if t.partial, err = t.get(hashKey(count / hashesPerChunk)); err != nil {
			return err
		}
		if int64(len(t.partial)) != count%hashesPerChunk*tlog.HashSize {
			return errors.New("some hashes are missing from the stored Merkle tree")
		}
	}
	t.tip = at
	return nil
}

// appendEntries appends the events of the given entries to the tree in a single batch (invariant
// G2). The caller must hold `t.growing`.
func (t *Tree) appendEntries(entries []events.Stored) error {
	frontier, at := t.frontier.Clone(), t.currentTip()
	last := tlog.StoredHashCount(at.Size) / hashesPerChunk
	flush := at.Size / leavesPerFlush
	leaves := 0
	for i := range entries {
		leaves += len(entries[i].Events)
	}
	// On average, each leaf adds two hashes.
	hashes := append(make([]byte, 0, len(t.partial)+(2*leaves+64)*tlog.HashSize), t.partial...)
	err := t.rows.Use(func(db *pebble.DB) error {
		b := db.NewBatch()
		defer b.Close() //nolint:errcheck // only frees memory
		for i := range entries {
			e := &entries[i]
			if err := b.Set(entryKey(e.Seq), binary.BigEndian.AppendUint64(nil, uint64(frontier.Size())), nil); err != nil {
				return err
			}
			for _, body := range checkpoint.Bodies(e) {
				for _, h := range frontier.Add(body) {
					hashes = append(hashes, h[:]...)
				}
			}
			at = tip{V: events.Format, Size: frontier.Size(), Position: events.Position{Seq: e.Seq, Index: len(e.Events) - 1}, Entry: e.SHA256, Time: e.Time}
		}
		for ; len(hashes) > 0; last++ {
			full := min(len(hashes), hashesPerChunk*tlog.HashSize)
			if err := b.Set(hashKey(last), hashes[:full], nil); err != nil {
				return err
			}
			if full < hashesPerChunk*tlog.HashSize {
				break
			}
			hashes = hashes[full:]
		}
		if err := b.Set(tipKey, events.CanonicalOf(at), nil); err != nil {
			return err
		}
		err := b.Commit(pebble.NoSync)
		if err == nil && at.Size/leavesPerFlush != flush {
			_, err = db.AsyncFlush()
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("store the Merkle tree: %w", err)
	}
	t.frontier, t.partial = frontier, slices.Clone(hashes)
	t.mu.Lock()
	t.tip = at
	t.mu.Unlock()
	return nil
}

// Leaf returns the 0-based leaf index of the event at a log position.
func (t *Tree) Leaf(at events.Position) (int64, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.tip.Position.Less(at) {
		return 0, ErrAbsent
	}
	first, err := t.get(entryKey(at.Seq))
	if err != nil || len(first) != 8 {
		return 0, errors.Join(errors.New("the entry is missing from the Merkle tree's index"), err)
	}
	return int64(binary.BigEndian.Uint64(first)) + int64(at.Index), nil
}

// ReadHashes implements [tlog.HashReader]. Stored hashes never change, so ReadHashes is safe to
// call while the tree is growing (invariant G4).
func (t *Tree) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.readHashesLocked(indexes)
}

func (t *Tree) readHashesLocked(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	var row []byte
	at := int64(-1)
	for i, index := range indexes {
		if index/hashesPerChunk != at {
			var err error
			at = index / hashesPerChunk
			if row, err = t.get(hashKey(at)); err != nil {
				return nil, fmt.Errorf("read Merkle tree hashes: %w", err)
			}
		}
		from := index % hashesPerChunk * tlog.HashSize
		if int64(len(row)) < from+tlog.HashSize {
			return nil, errors.New("some hashes are missing from the stored Merkle tree")
		}
		copy(out[i][:], row[from:])
	}
	return out, nil
}

func (t *Tree) get(key []byte) (out []byte, err error) {
	err = t.rows.Use(func(db *pebble.DB) error {
		value, closer, err := db.Get(key)
		if err != nil {
			return err
		}
		out = slices.Clone(value)
		return closer.Close()
	})
	return out, err
}
