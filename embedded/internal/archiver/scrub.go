package archiver

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/objectstore"
)

const (
	archiveDamageProblem = "archive_content"
	archiveScrubProblem  = "archive_scrub"
	// maxFirstScrubDelay is the maximum delay before a node's first archive scrub. It also limits the
	// interval between scrubs while the archive is damaged or refuses to be read.
	maxFirstScrubDelay = 10 * time.Minute
)

// Scrub periodically verifies every segment. It reports any damage that it finds but does not stop
// the ledger, because the ledger does not need segments to process commands. Only a scrub that has
// read every segment clears known damage.
func (a *Archiver) Scrub(ctx context.Context, interval time.Duration) {
	for next := min(interval, maxFirstScrubDelay); wait.For(ctx, next); {
		newest := a.Ledger.State().Head().Archived
		unverified, err := a.scrubSegments(ctx, newest, archiveRetryDelay)
		isMissing := errors.Is(err, os.ErrNotExist)
		switch {
		case ctx.Err() != nil:
		case isMissing && a.rebuildManifests(ctx, newest):
			next = 0
		case isMissing && unverified <= a.ForgottenArchive(false, newest.Last), err == nil:
			next = interval
			a.reportScrub(nil)
		default:
			next = min(interval, maxFirstScrubDelay)
			a.reportScrub(err)
		}
	}
}

// scrubSegments verifies the segments, newest first, and returns the last entry that it has not verified.
// It waits for an unreachable store and continues with the same segment, because a scrub that started
// over after each outage might never end.
func (a *Archiver) scrubSegments(ctx context.Context, newest events.Archived, retryDelay time.Duration) (unverified uint64, _ error) {
	dir, rest := archive.NewSegments(a.Settings.Dir).Dir(newest), newest
	for {
		err := archive.Walk(dir, rest, 1, func(m *archive.Manifest) error {
			began := time.Now()
			if err := archive.VerifySegment(ctx, dir, m); err != nil {
				return err
			}
			rest = events.Archived{First: m.PreviousFirst, Last: m.First - 1, ManifestSHA256: m.PreviousSHA256}
			if last := a.unread.Load(); last != nil && isOutage(*last) {
				a.reportUnread(nil)
			}
			wait.For(ctx, 4*time.Since(began)) // leaves most of the CPU time for requests
			return nil
		})
		if !isOutage(err) || ctx.Err() != nil {
			return rest.Last, err
		}
		a.reportUnread(err)
		if !wait.For(ctx, retryDelay) {
			return rest.Last, err
		}
	}
}

// isOutage reports whether err is a transient failure of the object store.
func isOutage(err error) bool {
	return errors.Is(err, objectstore.ErrUnavailable) && !errors.Is(err, objectstore.ErrRefused)
}

// reportScrub publishes the result of a scrub.
func (a *Archiver) reportScrub(err error) {
	switch {
	case err == nil:
		a.reportUnread(nil)
		a.damage.Store(nil)
		a.Problems.Clear(archiveDamageProblem)
	case offline.IsArchiveDamage(err):
		a.reportUnread(nil)
		a.damage.Store(&err)
		a.Problems.Raise(monitor.Problem{Check: archiveDamageProblem, Message: "the archive is damaged: " + err.Error()})
	default:
		a.reportUnread(err)
	}
}

// reportUnread publishes why the scrub cannot read the archive, which proves nothing about its contents.
func (a *Archiver) reportUnread(err error) {
	if err == nil {
		a.unread.Store(nil)
		a.Problems.Clear(archiveScrubProblem)
		return
	}
	a.unread.Store(&err)
	problem := monitor.Problem{Check: archiveScrubProblem, Message: "the archive cannot be checked: " + err.Error()}
	if isOutage(err) {
		problem.Warning, problem.Message = true, "the archive's object store is unreachable, and its check is being retried: "+err.Error()
	}
	a.Problems.Raise(problem)
}
