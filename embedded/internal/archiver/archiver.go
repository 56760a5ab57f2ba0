// Package archiver moves old log entries to the archive, verifies and repairs the archive, and
// serves the `archive` verbs. The invariants that it cites are listed in package embedded.
package archiver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector"
)

// An Archiver moves old entries from the log's stream to the archive while this node is the leader
// (invariant M11). Each segment goes through the steps below. If the node crashes after any step,
// the next archiving pass resumes the work.
//
//   - copied: The entries have been copied to the feed and the backup.
//   - written: The entries have been written to a temporary file. After a crash, the next pass
//     deletes this file.
//   - stored: The segment is durable and has been verified. After a crash, the next pass replaces
//     it.
//   - published: The segment's manifest exists. After a crash, the next pass verifies the segment
//     and records it in the log.
//   - recorded: The log contains the `archived` event. After a crash, the next pass verifies the
//     segment and purges its entries.
//   - anchored: The anchor and the projection have advanced to include that event.
//   - purged: The entries have been removed from the stream.
type Archiver struct {
	Config

	requests chan archiveRequest
	failure  atomic.Pointer[error] // why the last pass failed, or nil
	damage   atomic.Pointer[error] // what a scrub has found, or nil
	unread   atomic.Pointer[error] // why the scrub cannot read the archive, or nil

	nextFileCheck time.Time // used only by the `Run` goroutine

	// oldest caches the timestamp of the oldest entry that follows a segment. Only the `Run`
	// goroutine uses this field.
	oldest struct {
		after uint64
		time  events.Instant
	}
}

// Config contains the dependencies of an [Archiver].
type Config struct {
	Home       *home.Home
	Settings   home.ArchiveConfig
	Logger     *slog.Logger
	Ledger     *leadership.Authority
	Log        *eventlog.Stream
	Segments   *archive.Segments
	Projection *projector.Projection // must have stored the entries that are purged from the stream
	Problems   *monitor.Problems
	Step       site.StepHook

	// Mark records the sequence number and digest of a log entry in the anchor file.
	Mark func(ctx context.Context, seq uint64, sha events.Digest) error
	// Signer returns the ledger's current signing key and its chain of rotation statements.
	Signer func(context.Context) (*checkpoint.Key, []string, error)
	// AwaitFeedAndBackup blocks until the feed and the backup contain every entry up to the given
	// head.
	AwaitFeedAndBackup func(context.Context, aggregate.Head) error
	// AwaitPeerBackups blocks until the backups of the other running nodes contain the given entry.
	AwaitPeerBackups func(ctx context.Context, seq uint64) error
	// CheckMarks compares the log with its marks.
	CheckMarks func(context.Context) error
	// ForgottenArchive returns the last entry of the part of the archive that an operator has given
	// up, or 0. Passing isIntact withdraws that decision for an archive that ends at entry `last`.
	ForgottenArchive func(isIntact bool, last uint64) uint64
}

// New returns an archiver that is not running yet.
func New(cfg Config) *Archiver {
	return &Archiver{Config: cfg, requests: make(chan archiveRequest)}
}

// An archiveRequest requests one archiving pass. Its `done` channel must be buffered.
type archiveRequest struct {
	cutoff events.Instant
	done   chan error
}

const (
	archiveProblem = "archive"
	// archiveRetryDelay is the maximum backoff after a failed pass. Retries are costly, because
	// each one may write a whole segment.
	archiveRetryDelay = 5 * time.Second
)

// batchingDelay returns how long the archiver waits, after an entry becomes old enough to be
// archived, before it starts a pass. Waiting lets it batch entries into fewer segments.
func (a *Archiver) batchingDelay() time.Duration {
	return min(max(time.Duration(a.Settings.Keep)/30, 2*time.Second), time.Hour)
}

// Turnover returns how long an entry stays in the stream, or 0 if entries are not being archived.
func (a *Archiver) Turnover() time.Duration {
	if a.Settings.Dir == "" || a.failure.Load() != nil {
		return 0
	}
	return time.Duration(a.Settings.Keep) + a.batchingDelay()
}

// Run archives entries when they are due or when an operator requests it, until ctx is canceled.
func (a *Archiver) Run(ctx context.Context) {
	defer a.reportResult(nil)
	interval := min(a.batchingDelay()/4, time.Second)
	if objectstore.IsURL(a.Settings.Dir) { // each pass sends requests, which are billed
		interval = min(a.batchingDelay()/4, 30*time.Second)
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var err error
		var done chan error
		var began time.Time
		select {
		case <-ctx.Done():
			return
		case r := <-a.requests:
			began = time.Now()
			err, done = a.runPass(ctx, r.cutoff, r.cutoff), r.done
		case <-timer.C:
			began = time.Now()
			cutoff := a.Ledger.Instant().Add(-time.Duration(a.Settings.Keep))
			err = a.runPass(ctx, cutoff.Add(-a.batchingDelay()), cutoff)
		}
		if ctx.Err() == nil {
			a.reportResult(err)
		}
		if done != nil {
			done <- err
		}
		if timer.Reset(wait.UntilTick(interval)); err != nil {
			timer.Reset(min(max(interval, 10*time.Since(began)), archiveRetryDelay))
		}
	}
}

// reportResult publishes the result of a pass. Only the first of several consecutive failures is
// logged.
func (a *Archiver) reportResult(err error) {
	if err == nil {
		a.failure.Store(nil)
		a.Problems.Clear(archiveProblem)
		return
	}
	if a.failure.Swap(&err) == nil {
		a.Logger.Warn("cannot archive the log; entries will stay in the stream", "error", err)
	}
	a.Problems.Raise(monitor.Problem{Check: archiveProblem, Warning: true, Message: "log entries are not being archived: " + err.Error()})
}

// runPass finishes any interrupted work. Then, if any entry was written at or before `due`, it
// archives all entries written at or before `cutoff`.
func (a *Archiver) runPass(ctx context.Context, due, cutoff events.Instant) error {
	if reason := a.Ledger.Distrusted(); reason != "" {
		return eventlog.Refusal(reason)
	}
	status, err := a.Log.Status(ctx)
	if err != nil {
		return err
	}
	state := a.Ledger.State()
	head := state.Head()
	if err := a.checkOrRepair(ctx, status, head.Archived); err != nil {
		return err
	}
	if status.FirstSeq <= head.Archived.Last {
		err := a.AwaitFeedAndBackup(ctx, head)
		if err == nil {
			err = a.verifyBeforePurge(ctx, head.Archived, status.FirstSeq)
		}
		if err == nil {
			err = a.purge(ctx, head.Archived.Last)
		}
		if err != nil {
			return err
		}
	}
	oldest, err := a.findOldestEntryTime(ctx, head.Archived.Last, head.Seq)
	if err == nil {
		err = a.checkFiles(ctx, head.Archived, oldest <= due)
	}
	if err != nil {
		return err
	}
	for newest := head.Archived; ; due = cutoff {
		m, err := a.nextSegment(ctx, head, newest, due, cutoff)
		if m == nil || err != nil {
			return err
		}
		newest = m.Event(a.Settings.Dir)
		if !objectstore.IsURL(a.Settings.Dir) {
			if err := atomicfile.Sync(a.Settings.Dir); err != nil { // makes the manifest durable
				return err
			}
		}
		if err = a.Ledger.DoSystem(ctx, aggregate.RecordArchived{Segment: newest}); err == nil {
			err = archive.RemoveAttempts(a.Settings.Dir, m)
		}
		if err := a.Step.CallAfter("recorded", err); err != nil {
			return err
		}
		if err := a.purge(ctx, m.Last); err != nil {
			return err
		}
		a.Logger.Debug("archived entries", "first", m.First, "last", m.Last, "bytes", m.Bytes())
	}
}

// nextSegment returns the manifest of the segment that follows `newest`, or nil if no entries are
// due for archiving. The returned segment has been verified, it ends at or before `head`, and its
// entries have been copied to the feed and the backup.
func (a *Archiver) nextSegment(ctx context.Context, head aggregate.Head, newest events.Archived, due, cutoff events.Instant) (*archive.Manifest, error) {
	m, err := archive.ReadManifest(a.Settings.Dir, newest.Last+1)
	if err == nil && objectstore.IsURL(a.Settings.Dir) && m.Generation() < head.Generation() {
		m, err = nil, os.ErrNotExist // the older generation is kept, and this one has its own names
	}
	if err == nil {
		err = a.checkUnrecordedSegment(ctx, m, newest)
	}
	if errors.Is(err, eventlog.ErrUntrusted) {
		return nil, err
	}
	if errors.Is(err, objectstore.ErrUnavailable) {
		return nil, err
	}
	if m != nil || !errors.Is(err, os.ErrNotExist) {
		if err != nil {
			return nil, fmt.Errorf("the archive segment after entry %d is not recorded in the log and cannot be used: %w; "+
				"if the archive directory belongs to this ledger, move the segment's files out of the directory", newest.Last, err)
		}
		return m, a.AwaitFeedAndBackup(ctx, a.Ledger.State().Head())
	}
	if oldest, err := a.findOldestEntryTime(ctx, newest.Last, head.Seq); err != nil || oldest > due {
		return nil, err
	}
	if err := a.Step.CallAfter("copied", a.AwaitFeedAndBackup(ctx, head)); err != nil {
		return nil, err
	}
	// Advance the anchor before writing the segment, because recovery considers an anchor outdated
	// if it is older than the archive.
	if err := a.Mark(ctx, head.Seq, head.SHA256); err != nil {
		return nil, err
	}
	return a.writeSegment(ctx, head, newest, cutoff)
}

// checkUnrecordedSegment verifies a segment that an interrupted pass published but did not record
// in the log.
func (a *Archiver) checkUnrecordedSegment(ctx context.Context, m *archive.Manifest, newest events.Archived) error {
	keys, err := a.Home.HeadKeys()
	switch {
	case m.LedgerID != a.Home.LedgerID():
		return errors.New("the segment belongs to another ledger")
	case err != nil:
		return err
	case !m.IsSignedBy(keys...):
		return errors.New("the segment's manifest is not signed with this ledger's key")
	}
	// The start may have missed the segment, if the directory was unreadable (invariant M12).
	if err := a.CheckMarks(ctx); err != nil {
		return err
	}
	r, err := marks.Compare(ctx, marks.Stream{Log: a.Log}, marks.Mark{Kind: marks.Archive, Seq: m.Last, SHA256: m.LastSHA256, Time: aggregate.Never})
	if err != nil {
		return err
	}
	if len(r.Contained) == 0 {
		return errors.New("the segment contains entries whose loss an operator has accepted")
	}
	if !m.Follows(newest) {
		return errors.New("the segment's manifest does not continue from the previous segment")
	}
	return archive.VerifySegment(ctx, a.Settings.Dir, m)
}

// findOldestEntryTime returns the timestamp of the oldest entry whose sequence number is in the
// range (last, end], or [aggregate.Never] if there is no such entry. It skips `archived` events,
// because an idle ledger would otherwise keep archiving its own `archived` events forever.
func (a *Archiver) findOldestEntryTime(ctx context.Context, last, end uint64) (events.Instant, error) {
	if a.oldest.after == last && a.oldest.time != 0 {
		return a.oldest.time, nil
	}
	for seq := last + 1; seq <= end; seq++ {
		e, err := eventlog.Seen(ctx, a.Log, seq)
		if err != nil {
			return 0, err
		}
		if len(e.Events) > 1 || e.Events[0].Type != events.TypeArchived {
			a.oldest.after, a.oldest.time = last, e.Time
			return e.Time, nil
		}
	}
	return aggregate.Never, nil
}

// writeSegment stores and publishes the segment that follows `newest`. The segment contains entries
// written at or before `cutoff`.
func (a *Archiver) writeSegment(ctx context.Context, head aggregate.Head, newest events.Archived, cutoff events.Instant) (*archive.Manifest, error) {
	key, successors, err := a.Signer(ctx)
	if err != nil {
		return nil, err
	}
	w, err := archive.NewSegment(a.Settings.Dir, head.LedgerID, newest)
	if err != nil {
		return nil, fmt.Errorf("write to the archive directory: %w", err)
	}
	defer w.Close()
	w.SetGeneration(head.Generation())
	err = a.fillSegment(ctx, w, head.Seq, func(body []byte) bool { return !w.IsFull() && archive.HeaderOf(body).Time <= cutoff })
	if err == nil {
		err = a.checkLastEntry(ctx, w, head)
	}
	if err = a.Step.CallAfter("written", err); err == nil {
		err = a.Step.CallAfter("stored", w.Store(ctx))
	}
	if err != nil {
		return nil, fmt.Errorf("write the segment after entry %d: %w", newest.Last, err)
	}
	m, err := w.Publish(key, successors)
	return m, a.Step.CallAfter("published", err)
}

// fillSegment appends entries to a segment until it reaches sequence `end` or the `wants` callback
// returns false.
func (a *Archiver) fillSegment(ctx context.Context, w *archive.SegmentWriter, end uint64, wants func(body []byte) bool) error {
	for last, _ := w.Last(); last < end; {
		bodies, err := a.Log.Bodies(ctx, last+1)
		if err != nil {
			return err
		}
		for _, body := range bodies[:min(uint64(len(bodies)), end-last)] {
			if !wants(body) {
				return nil
			}
			if err := w.Add(body); err != nil {
				return err
			}
			last++
		}
	}
	return nil
}

// checkLastEntry verifies the last entry of a segment, because the segment's own hash chain does
// not cover that entry.
func (a *Archiver) checkLastEntry(ctx context.Context, w *archive.SegmentWriter, head aggregate.Head) error {
	last, sha := w.Last()
	want := head.SHA256
	if last < head.Seq {
		next, err := eventlog.Seen(ctx, a.Log, last+1)
		if err != nil {
			return err
		}
		want = next.Prev
	}
	if sha != want {
		return fmt.Errorf("entry %d does not continue the log's hash chain", last)
	}
	return nil
}

// verifyOrRewriteSegments verifies the recorded segments whose entries have not been purged yet.
// The `first` argument is the sequence number of the stream's first entry. If a segment is damaged
// but all of its entries are still in the stream, as is the case after a restore, the segment is
// rewritten.
func (a *Archiver) verifyOrRewriteSegments(ctx context.Context, newest events.Archived, first uint64) error {
	dir := a.Settings.Dir
	return archive.Walk(dir, newest, first, func(m *archive.Manifest) error {
		damage := archive.VerifySegment(ctx, dir, m)
		if m.First < first || !errors.Is(damage, archive.ErrAltered) && !errors.Is(damage, os.ErrNotExist) {
			return damage
		}
		e, err := eventlog.Seen(ctx, a.Log, m.First)
		if err != nil {
			return err
		}
		w, err := archive.NewSegment(dir, m.LedgerID, events.Archived{Last: m.First - 1, LastSHA256: e.Prev})
		if err != nil {
			return err
		}
		defer w.Close()
		w.Replace(m)
		if err = a.fillSegment(ctx, w, m.Last, func([]byte) bool { return true }); err == nil {
			err = w.Store(ctx)
		}
		if err != nil {
			return errors.Join(damage, err)
		}
		a.Logger.Warn("rewrote a damaged archive segment using the entries in the log stream", "damage", damage)
		return archive.VerifySegment(ctx, dir, m)
	})
}

// purge removes entries from the stream once their segments have been verified and recorded in the
// log. It first advances the anchor and the projection past those entries, so that the node does
// not need to read a segment at its next startup.
func (a *Archiver) purge(ctx context.Context, last uint64) error {
	if err := a.AwaitPeerBackups(ctx, last); err != nil {
		return err
	}
	head := a.Ledger.State().Head()
	err := a.Mark(ctx, head.Seq, head.SHA256)
	if err == nil {
		err = a.Projection.AwaitPosition(ctx, events.Position{Seq: head.Seq})
	}
	if err == nil {
		err = a.Projection.Sync()
	}
	if err := a.Step.CallAfter("anchored", err); err != nil {
		return err
	}
	return a.Step.CallAfter("purged", a.Log.Purge(ctx, last))
}
