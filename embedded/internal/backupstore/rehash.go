package backupstore

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// RunsPerRound is the most runs that a round of a [Rehash] takes. An entry that is newer than the
// current round waits for the next, so twice this number, a week of hourly runs, covers every entry.
const RunsPerRound = 84

// minRehashBytes is the least that a run rehashes, so that every run covers all of a small backup.
const minRehashBytes = 32 << 20

// A Rehash finds later damage to the entries that a resumed audit skips. It works in rounds, each of
// which follows the hash chain from entry 1. The caller saves it as JSON, but only after a run that has
// succeeded, so that every run reaches the same damage until it is repaired.
type Rehash struct {
	Done uint64 // the last entry that this round has rehashed
	Goal uint64 // the entry at which this round ends, or 0 between rounds
	// Size is the length of a directory's log up to and including entry SizeAt.
	SizeAt uint64
	Size   int64
	// Objects has the sorted digests of the names, sizes and ETags of the log objects that have been read.
	Objects []uint64
}

// Rehashed describes one run of a [Rehash].
type Rehashed struct {
	// Skipped is the number of entries that earlier runs have audited, and Entries the number of them
	// that this run has rehashed in order.
	Skipped uint64 `json:"skipped"`
	Entries uint64 `json:"entries"`
	// RoundPercent is how much of the current round is done. It is 100 in the round's last run.
	RoundPercent uint64 `json:"round_percent"`
}

// Run checks the next part of the entries up to `skipped`, and any part whose size or ETag has changed.
// The caller must just have audited that entry and all later ones.
func (r *Rehash) Run(ctx context.Context, s Store, skipped uint64) (Rehashed, error) {
	return r.run(ctx, s, skipped, minRehashBytes)
}

func (r *Rehash) run(ctx context.Context, s Store, skipped uint64, minBytes int) (result Rehashed, err error) {
	if r.Goal == 0 || r.Goal > skipped {
		r.Done, r.Goal = 0, skipped
	}
	share := (r.Goal + RunsPerRound - 1) / RunsPerRound
	switch s := s.(type) {
	case directory:
		var isResized bool
		isResized, err = r.measure(ctx, s)
		if isResized { // only the chain shows where
			r.Done, r.Goal, share = 0, skipped, skipped
		}
	case objects:
		err = r.readChangedObjects(ctx, s, skipped)
	}
	done := r.Done
	if err == nil && skipped > 0 {
		done, err = rehashAfter(ctx, s, r.Done, min(r.Done+share, r.Goal), skipped, minBytes)
	}
	if err != nil || skipped == 0 {
		return result, err
	}
	result = Rehashed{Skipped: skipped, Entries: done - r.Done, RoundPercent: 100}
	if done < r.Goal {
		r.Done, result.RoundPercent = done, 100*done/r.Goal
	} else {
		r.Done, r.Goal = 0, 0
	}
	return result, nil
}

// rehashAfter compares the entries that follow entry `done` with the digests that their successors
// record. It stops once it has passed both `goal` and minBytes, or at `audited`, and returns the last
// entry that is known to be intact.
func rehashAfter(ctx context.Context, s Store, done, goal, audited uint64, minBytes int) (uint64, error) {
	log, err := s.LogAfter(ctx, done)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	var prev events.Digest
	for seq, size := done+1, 0; ctx.Err() == nil; seq++ {
		body, err := log.Body()
		switch h := archive.HeaderOf(body); {
		case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, eventlog.ErrUntrusted):
			return 0, err
		case err != nil || h.Seq != seq:
			return 0, damaged(fmt.Errorf("entry %d is missing or was altered", seq))
		case prev != "" && h.Prev != prev:
			return 0, damaged(fmt.Errorf("entry %d or %d was altered", seq-1, seq))
		case seq == audited:
			return seq, nil
		case seq > goal && size >= minBytes:
			return seq - 1, nil
		}
		prev, size = events.DigestBytes(body), size+len(body)
	}
	return 0, ctx.Err()
}

// measure reports whether the log's length up to the entry of the last call has changed.
func (r *Rehash) measure(ctx context.Context, d directory) (isResized bool, err error) {
	end, err := d.End(ctx)
	if err != nil {
		return false, err
	}
	f, err := os.Open(d.path(LogFile))
	if err != nil {
		return false, unreachable(err)
	}
	defer f.Close()
	if r.SizeAt > 0 {
		_, size, _ := findEntry(f, r.SizeAt) // the size is 0 after an error
		isResized = size != r.Size
	}
	r.SizeAt = end.Seq
	_, r.Size, err = findEntry(f, end.Seq)
	return isResized, err
}

// readChangedObjects verifies each object with skipped entries that has been written since the last call,
// whether by a merge or by anything else.
func (r *Rehash) readChangedObjects(ctx context.Context, s objects, skipped uint64) error {
	end, err := s.End(ctx)
	if err != nil {
		return err
	}
	all, err := s.listLog(ctx, end.Generation, 0)
	if err != nil {
		return err
	}
	needed, _ := splitCovered(all)
	var read []uint64
	for _, o := range needed {
		digest := fnv.New64a()
		_, _ = fmt.Fprintln(digest, o.name(), o.size, o.etag)
		if _, isKnown := slices.BinarySearch(r.Objects, digest.Sum64()); !isKnown && o.first <= skipped {
			// The next run finds the successor of an object that has just been merged.
			if _, err := s.readLogObject(ctx, o); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		read = append(read, digest.Sum64())
	}
	slices.Sort(read)
	r.Objects = read
	return nil
}
