// Package fork compares a log with a backup that has continued with another history (specification
// section 16).
//
//	                   ┌─▶ this copy's log
//	shared entries ────┤
//	                   └─▶ the backup
//
// Invariants:
//
//	F1  A backup that merely continues the log shows a rollback, and not a fork. The exception is a
//	    backup that continues with a gap, which is how a restored copy begins.
//	F2  An entry that cannot be read is an error. It never counts as shared or as different.
package fork

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// A Fork describes two histories of one ledger.
type Fork struct {
	Backup string
	// Shared is the last entry that both histories have, and At is its ledger time.
	Shared     uint64
	At         events.Instant
	Own, Other Side
}

// Describe describes the fork in one sentence, with the time that the ledger's clock gives it.
func (f *Fork) Describe(clock aggregate.Clock) string {
	return fmt.Sprintf("the ledger has forked: another copy has written to the backup in %s (or this directory was rolled back), and their histories part after entry %d (%s); since then, "+
		"this copy has made %s, and the other copy %s up to its last backup", f.Backup, f.Shared, clock.WallTime(f.At).Time().UTC().Format(time.RFC3339), &f.Own, &f.Other)
}

// Find returns the fork that explains a conflict between a log and a backup, or nil. It skips the
// backups that this machine does not have.
func Find(ctx context.Context, log eventlog.Log, conflicts []marks.Conflict) (*Fork, error) {
	var failures error
	compared := map[string]bool{}
	for _, c := range conflicts {
		if c.Kind != marks.Backup || compared[c.Location] {
			continue
		}
		compared[c.Location] = true
		f, err := compare(ctx, log, c.Location)
		if f != nil {
			return f, nil
		}
		if err != nil && !errors.Is(err, backupstore.ErrAbsent) {
			failures = errors.Join(failures, fmt.Errorf("compare the log with the backup in %s: %w", c.Location, err))
		}
	}
	return nil, failures
}

// A Finder repeats [Find] only when the conflicts have changed. It is not safe for concurrent use.
type Finder struct {
	conflicts []marks.Conflict
	found     *Fork
}

// Find returns the previous result if a history cannot be read.
func (f *Finder) Find(ctx context.Context, log eventlog.Log, conflicts []marks.Conflict) *Fork {
	if slices.Equal(f.conflicts, conflicts) {
		return f.found
	}
	if found, err := Find(ctx, log, conflicts); err == nil {
		f.conflicts, f.found = conflicts, found
	}
	return f.found
}

func compare(ctx context.Context, log eventlog.Log, location string) (*Fork, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return nil, err
	}
	end, err := store.End(ctx)
	if err != nil {
		return nil, err
	}
	last, err := log.Last(ctx)
	if err != nil {
		return nil, err
	}
	shared, err := findLastShared(ctx, log, store, min(last, end.Seq))
	if err != nil || shared.Seq == 0 || shared.Seq == end.Seq {
		return nil, err
	}
	f := &Fork{Backup: location, Shared: shared.Seq, At: shared.Time}
	f.Own.history = logHistory(log)
	f.Other.history = func(ctx context.Context, after uint64, use func(events.Stored) error) error {
		return backupstore.EntriesAfter(ctx, store, after, use)
	}
	if shared.Seq == last {
		if isCopy, err := beginsAsCopy(ctx, f.Other.history, &shared); !isCopy {
			return nil, err
		}
	}
	if err := errors.Join(f.Own.read(ctx, f.Shared), f.Other.read(ctx, f.Shared)); err != nil {
		return nil, err
	}
	return f, nil
}

// findLastShared searches backwards from `end` in growing steps, and then bisects, because a fork is
// usually recent and old entries may be archived. The result is empty if no entry is shared.
func findLastShared(ctx context.Context, log eventlog.Log, store backupstore.Store, end uint64) (shared events.Stored, err error) {
	for different, step := end+1, uint64(1); shared.Seq+1 < different; step *= 2 {
		step = min(step, (different-shared.Seq)/2)
		entry, err := eventlog.Seen(ctx, log, different-step)
		if err != nil {
			return shared, err
		}
		switch digest, err := store.Digest(ctx, entry.Seq); {
		case err != nil:
			return shared, err
		case digest == entry.SHA256:
			shared = entry
		default:
			different = entry.Seq
		}
	}
	return shared, nil
}

// beginsAsCopy reports whether a history continues the given entry with a new gap (invariant F1).
func beginsAsCopy(ctx context.Context, h history, shared *events.Stored) (isCopy bool, err error) {
	if recordsGap(shared) {
		return false, nil // the confirmation records the same gap again
	}
	err = h(ctx, shared.Seq, func(s events.Stored) error {
		if s.Events[0].Type == events.TypeLedgerOpened {
			return nil
		}
		isCopy = recordsGap(&s)
		return io.EOF
	})
	if errors.Is(err, io.EOF) {
		return isCopy, nil
	}
	return false, err
}

func recordsGap(s *events.Stored) bool {
	recovered, _ := s.Events[0].Data.(events.LedgerRecovered)
	return recovered.HistoryMissing
}
