package archiver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// checkOrRepair returns an error if archiving is currently not possible. It rebuilds lost manifests.
// If an operator has given up the archive, the next segment no longer needs the earlier ones.
func (a *Archiver) checkOrRepair(ctx context.Context, stream eventlog.Status, newest events.Archived) error {
	check := func() error {
		if err := offline.CheckArchivable(a.Settings, stream, newest); err != nil {
			return err
		}
		// A restore leaves archived entries in the stream if their files are missing.
		if err := archive.Walk(a.Settings.Dir, newest, stream.FirstSeq, func(*archive.Manifest) error { return nil }); err != nil {
			return err
		}
		return a.Segments.Recheck(newest)
	}
	err := check()
	if errors.Is(err, os.ErrNotExist) && a.rebuildManifests(ctx, newest) {
		err = check()
	}
	forgotten := a.ForgottenArchive(false, newest.Last)
	if err == nil && forgotten > 0 && forgotten == newest.Last {
		forgotten = a.ForgottenArchive(offline.CheckArchiveFiles(a.Settings.Dir, newest, 0) == nil, newest.Last)
	}
	switch {
	case !errors.Is(err, os.ErrNotExist) || newest.Last == 0:
		return err
	case forgotten == newest.Last:
		return offline.CheckArchivable(a.Settings, stream, events.Archived{})
	case forgotten > 0: // the entries before the new chain stay unreadable
		return offline.CheckArchivable(a.Settings, stream, newest)
	}
	return adviseIfLost(err)
}

// idleFileCheckFactor limits the checks of an idle archive to a thousandth of the time.
const idleFileCheckFactor = 1000

// checkFiles fails if any file is missing that an operator has not given up, because the cause may
// remove the next segment too. While no entries are due, it skips object storage, which bills requests.
func (a *Archiver) checkFiles(ctx context.Context, newest events.Archived, isDue bool) error {
	began := time.Now()
	canWait := objectstore.IsURL(a.Settings.Dir) || began.Before(a.nextFileCheck)
	if canWait && !isDue && a.failure.Load() == nil {
		return nil
	}
	forgotten := a.ForgottenArchive(false, newest.Last)
	err := offline.CheckArchiveFiles(a.Settings.Dir, newest, forgotten)
	a.nextFileCheck = began.Add(idleFileCheckFactor * time.Since(began))
	if errors.Is(err, os.ErrNotExist) && a.rebuildManifests(ctx, newest) {
		err = offline.CheckArchiveFiles(a.Settings.Dir, newest, forgotten)
	}
	return adviseIfLost(err)
}

// adviseIfLost adds the remedy to an error about a missing file of the archive.
func adviseIfLost(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w; only if it is permanently lost, run: effectd ledger forget-mark archive", err)
	}
	return err
}

// verifyBeforePurge verifies the recorded segments whose entries are still in the stream. If an
// operator has given up the archive, it first writes the lost ones again. It fails if it cannot,
// because a purge would then make readable entries unreadable (invariant M11).
func (a *Archiver) verifyBeforePurge(ctx context.Context, newest events.Archived, first uint64) error {
	err := a.verifyOrRewriteSegments(ctx, newest, first)
	if forgotten := a.ForgottenArchive(false, newest.Last); errors.Is(err, os.ErrNotExist) && forgotten >= first {
		if first, err = a.reproduceSegments(ctx, newest, first); err != nil {
			return err
		}
		err = a.verifyOrRewriteSegments(ctx, newest, first)
	}
	return adviseIfLost(err)
}

// reproduceSegments writes the lost segments whose entries are all in the stream, which begins at
// entry `first`. It returns the first entry after any segment that has been purged in part.
func (a *Archiver) reproduceSegments(ctx context.Context, newest events.Archived, first uint64) (uint64, error) {
	// An `archived` event follows its segment, so the stream has the event of the previous segment.
	var previous events.Archived
	for seq := first; previous.Last < newest.Last; {
		bodies, err := a.Log.Bodies(ctx, seq)
		if err != nil {
			return 0, err
		}
		for _, body := range bodies {
			segment, found := eventlog.ArchivedIn(body)
			if !found {
				continue
			}
			if segment.First < first {
				first = max(first, segment.Last+1)
			} else if err := a.reproduceIfLost(ctx, previous, segment); err != nil {
				return 0, fmt.Errorf("write the lost segment of entries %d to %d again: %w", segment.First, segment.Last, err)
			}
			previous = segment
		}
		seq += uint64(len(bodies))
	}
	return first, nil
}

// reproduceIfLost writes a segment and its manifest from the stream if the manifest is missing.
func (a *Archiver) reproduceIfLost(ctx context.Context, previous, segment events.Archived) error {
	err := archive.Walk(a.Settings.Dir, segment, segment.Last, func(*archive.Manifest) error { return nil })
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	key, successors, err := a.Signer(ctx)
	if err != nil {
		return err
	}
	w, err := archive.NewSegment(a.Settings.Dir, a.Home.LedgerID(), previous)
	if err != nil {
		return err
	}
	defer w.Close()
	w.SetGeneration(a.Ledger.State().Head().Generation())
	if err := a.fillSegment(ctx, w, segment.Last, func([]byte) bool { return true }); err != nil {
		return err
	}
	err = w.Reproduce(ctx, segment, append(a.Home.FormerHeadKeys(), key), successors)
	if errors.Is(err, archive.ErrNotReproducible) {
		return fmt.Errorf("%w; restore the files from a copy of the archive, or make a node that has their signing key the leader", err)
	}
	if err == nil {
		a.Logger.Warn("rewrote a lost archive segment using the entries in the log stream", "first", segment.First, "last", segment.Last)
	}
	return err
}

// rebuildManifests reports whether it has rebuilt any manifest. The caller reports those that are
// still missing. A manifest is rebuilt from its segment, and only if the result has the recorded digest.
func (a *Archiver) rebuildManifests(ctx context.Context, newest events.Archived) bool {
	if a.Settings.Dir == "" || !a.Ledger.IsLeader() {
		return false
	}
	key, successors, err := a.Signer(ctx)
	if err != nil {
		return false
	}
	rebuilt, err := archive.RebuildManifests(a.Settings.Dir, newest, key, successors)
	// A manifest has the recorded digest only with the key and the statements that it had.
	keys := append(a.Home.FormerHeadKeys(), key)
	for before := -1; errors.Is(err, os.ErrNotExist) && rebuilt > before; {
		before = rebuilt
		for _, key := range keys {
			for n := 0; n <= len(successors) && err != nil; n++ {
				var more int
				more, err = archive.RebuildManifests(a.Settings.Dir, newest, key, successors[:n])
				rebuilt += more
			}
		}
	}
	if rebuilt > 0 {
		a.Logger.Warn("rebuilt lost manifests of the archive from their segments", "manifests", rebuilt)
	}
	return rebuilt > 0
}
