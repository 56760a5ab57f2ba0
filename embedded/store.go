package embedded

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// store holds the ledger's log, its anchor and its projection. The ledger is trusted as long as all
// three agree and the NATS server reports no lost messages (specification section 16).
//
// At startup, a node reads segments of the archive only if it must rebuild its projection or catch
// up (invariant M12). Other lost data that is derived from the log is rebuilt from the segments in
// the background. The feed waits for those that it needs, unless they were forgotten. Readers use
// the archive directory from their own settings, or else the one that the newest `archived` event
// records.
type store struct {
	home          *home.Home
	scrubInterval time.Duration
	logger        *slog.Logger
	ledger        *leadership.Authority // is notified when the store finds damage
	monitor       *monitor.Monitor      // nil if metrics are off
	problems      *monitor.Problems
	credentials   *monitor.Credentials
	opened        events.Instant // when the store was opened
	onEntry       func(*events.Stored)

	log         *eventlog.Stream // nil if the stream is missing or misconfigured
	anchor      *anchor.Anchor   // nil if the anchor file is missing
	projection  *projector.Projection
	segments    *archive.Segments // serves the log's archived entries
	archiveDir  string            // archive directory from the configuration, if any
	isPurgeable bool              // whether archived entries can be purged from the stream
	health      storeHealth
	appending   sync.Mutex // held during an append, and while the log's leader is moved
	// fault is why the log failed its checks at the start, and anchorErr why the anchor did.
	fault, anchorErr error
	created          time.Time // when the stream was created; zero if it is missing
	// isAnchorMissing is set if the anchor did not exist at the start, as when a disk is not mounted.
	isAnchorMissing bool
	// reached is the highest sequence number that has been saved in the data directory with
	// [home.Home.ReachEntry]. Only anchorLastEntry uses this field.
	reached uint64
}

// storeHealth tracks whether the log is responding and whether the anchor can be written.
type storeHealth struct {
	anchorError atomic.Pointer[string] // the error from the last anchor write, if any
	responded   atomic.Int64           // monotonic time of the log's last response
}

func (h *storeHealth) recordResponse() { h.responded.Store(int64(time.Since(site.ProcessStart))) }

// sinceLastResponse returns the time since the log last responded.
func (h *storeHealth) sinceLastResponse() time.Duration {
	return time.Since(site.ProcessStart) - time.Duration(h.responded.Load())
}

// openStore opens the log, the anchor and the projection. They are closed when d is released.
//
// If the three are inconsistent, the store records why, and can still serve reads.
func openStore(ctx context.Context, d *site.Directory, conns *site.Connections, js jetstream.JetStream, authority *leadership.Authority, m *monitor.Monitor) (*store, error) {
	s := &store{home: d.Home, scrubInterval: time.Duration(d.Config.ScrubEvery), logger: d.Options.Logger, ledger: authority, problems: &m.Problems, credentials: &m.Credentials,
		archiveDir: d.Config.Archive.Dir, onEntry: d.Options.OnEntry, opened: events.InstantOf(time.Now())}
	if !d.Options.NoMetrics {
		s.monitor = m
	}
	s.segments = archive.NewSegments(s.archiveDir)
	if stream, err := js.Stream(ctx, wire.LogStream); err == nil { // Attach reports an error
		s.created = stream.CachedInfo().Created
	}
	s.log, s.fault = eventlog.Attach(ctx, js, eventlog.Config{LedgerID: d.Home.LedgerID(), Replicas: conns.Replicas(d.Config), Alone: !conns.IsShared(), Archive: s.segments})
	if isInconclusive(s.fault) {
		return nil, s.fault
	}
	var err error
	if s.projection, err = offline.OpenProjection(d.Home.ProjectionDir(), d.Home.LedgerID(), s.projectionOptions()); err != nil {
		return nil, err
	}
	d.OnRelease(func(context.Context) error { return s.projection.Close() })
	var mark anchor.Mark
	s.anchor, mark, s.anchorErr = trust.OpenAnchor(d)
	if s.anchor != nil {
		d.OnRelease(func(context.Context) error { return s.anchor.Close() })
	}
	s.isAnchorMissing = !site.PathExists(filepath.Join(site.AnchorDir(d.Options, d.Home), "anchor"))
	if s.log == nil {
		s.fault = trust.WithAnchorPosition(s.fault, mark)
		return s, nil
	}
	var isSuperseded bool
	if s.anchorErr == nil {
		isSuperseded, s.fault = s.checkHistory(ctx, mark)
	}
	// Apply the intact entries to the projection even if the log is untrusted, so that the node can
	// still serve reads.
	if err := s.projection.CatchUp(ctx, s.credentialLog(), func(done, total uint64) { d.Options.Progress("projection", done, total) }); s.isConsistent() {
		s.fault = err
	}
	if s.isConsistent() && isSuperseded {
		s.fault = s.followGeneration(ctx, site.AnchorDir(d.Options, d.Home))
	}
	if isInconclusive(s.fault) {
		return nil, s.fault
	}
	return s, nil
}

// isInconclusive reports whether an error means that the log could not be checked, rather than that it
// is damaged.
func isInconclusive(err error) bool { return err != nil && !errors.Is(err, eventlog.ErrUntrusted) }

// isConsistent reports whether the log, the anchor and the projection agreed at the start.
func (s *store) isConsistent() bool { return s.fault == nil && s.anchorErr == nil }

func (s *store) projectionOptions() projector.Options {
	return projector.Options{Now: s.ledger.Instant, Logger: s.logger, Folded: s.ledger.Folded}
}

// lastSeq returns the log's last sequence number, waiting at most d.
func (s *store) lastSeq(d time.Duration) (uint64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return s.log.Last(ctx)
}

func (s *store) credentialLog() credentialLog { return credentialLog{s.log, s.credentials} }

// foldLog keeps the projection up to date with the log.
func (s *store) foldLog(ctx context.Context) {
	holds := holdreason.Journal{Logger: s.logger}
	err := s.projection.Run(ctx, projectedLog{s.credentialLog(), s.monitor, s.logger, s.opened, s.onEntry, func() { holds.Observe(s.projection.State()) }})
	if ctx.Err() == nil {
		s.ledger.Fail(err)
	}
}

// logReader is the subset of the log's methods that history queries need.
type logReader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}

// noLog stands in for the log when the log is missing. Every read returns an error.
type noLog struct{}

func (noLog) Read(context.Context, uint64, int) ([]events.Stored, error) {
	return nil, eventlog.ErrUnavailable
}

func (s *store) reader() logReader {
	if s.log == nil {
		return noLog{}
	}
	return s.log
}

// checkHistory verifies the log against the anchor and the projection. It discards a projection
// that belongs to an older generation, and reports whether the anchor does.
func (s *store) checkHistory(ctx context.Context, mark anchor.Mark) (isSuperseded bool, err error) {
	if mark, err = trust.FollowMigration(ctx, s.log, s.anchor, mark); err != nil {
		return false, err
	}
	status, err := trust.CheckFingerprint(ctx, s.log, mark)
	if err != nil {
		return false, err
	}
	s.isPurgeable = status.Purgeable
	head := s.projection.State().Head()
	r, err := trust.RequireMarks(ctx, marks.Stream{Log: s.log, Known: head}, trust.AnchorMark(mark), trust.ProjectionMark(head))
	if err == nil && r.Supersedes(marks.Projection, "") {
		err = s.discardProjection()
	}
	if err == nil && status.Bytes <= maxStartupScrubBytes {
		err = s.verifyEntries(ctx, status.LastSeq, func(time.Duration) {})
	}
	return r.Supersedes(marks.Anchor, ""), err
}

// discardProjection replaces the projection with an empty one, and deletes the Merkle tree.
func (s *store) discardProjection() error {
	s.logger.Warn("rebuilding the projection", "reason", "it contains entries whose loss an operator has accepted")
	dir, opts := s.home.ProjectionDir(), s.projectionOptions()
	if err := errors.Join(s.projection.Close(), os.RemoveAll(s.home.TreeDir())); err != nil {
		return err
	}
	if err := projector.Reset(dir, opts); err != nil {
		return err
	}
	fresh, err := projector.Open(dir, opts)
	if err == nil {
		s.projection = fresh
	}
	return err
}

// followGeneration moves an anchor from a history that the ledger has given up to the log's end.
func (s *store) followGeneration(ctx context.Context, dir string) error {
	if err := anchor.ForgetHead(vfs.Default, dir); err != nil {
		return err
	}
	m, head := s.anchor.Load(), s.projection.State().Head()
	m.Seq, m.SHA256, m.Time = head.Seq, head.SHA256, head.Time
	return s.anchor.Replace(ctx, m)
}

// anchorMark returns the anchor's mark, which is empty if there is no anchor of this ledger.
func (s *store) anchorMark() marks.Mark {
	if s.anchor == nil || s.anchor.Load().LedgerID != s.home.LedgerID() {
		return marks.Mark{Kind: marks.Anchor}
	}
	return trust.AnchorMark(s.anchor.Load())
}

// Mark durably records a log entry in the anchor. It is called for every claim before the claimed
// effect is sent (invariant M4).
//
// If the anchor belongs to a different log, Mark marks the ledger as untrusted. If the anchor
// cannot be written, no effects are claimed until a write succeeds again.
func (s *store) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	head := s.ledger.State().Head()
	err := s.anchor.Ensure(ctx, anchor.Mark{LedgerID: s.home.LedgerID(), Fingerprint: head.Fingerprint, Seq: seq, SHA256: sha, Time: head.Time})
	if errors.Is(err, anchor.ErrOther) {
		s.ledger.Fail(err)
	}
	unwritten := ""
	if err != nil {
		unwritten = err.Error()
	}
	s.health.anchorError.Store(&unwritten)
	return err
}

// runAnchorLoop records the end of the log in the anchor every second.
func (s *store) runAnchorLoop(ctx context.Context) {
	for ctx.Err() == nil {
		s.anchorLastEntry(ctx)
		wait.For(ctx, wait.UntilTick(time.Second))
	}
}

// anchorLastEntry records the end of the log in the anchor, if the log is trusted.
func (s *store) anchorLastEntry(ctx context.Context) {
	if s.ledger.Distrusted() != "" {
		return
	}
	head := s.ledger.State().Head()
	// Ignore cancellation of ctx, because a canceled write would be mistaken for a failure to write
	// the anchor.
	if err := s.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256); err != nil {
		s.logger.Error("cannot write the anchor; no effects will be claimed until the anchor is writable again", "error", err)
	} else if s.reached != head.Seq &&
		s.home.ReachEntry(home.ReachedEntry{LedgerID: head.LedgerID, Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}) == nil {
		// Update `reached` only after a successful write, so that the next call retries a failed
		// one.
		s.reached = head.Seq
	}
}

// streamCheckInterval is how often the stream is checked for configuration changes and lost
// messages.
const streamCheckInterval = 10 * time.Second

// maxStartupScrubBytes is the size up to which a log is verified in full at startup. A log this
// small can be verified quickly.
const maxStartupScrubBytes = 4 << 20

// watchStream periodically checks the log's stream. It marks the ledger as untrusted if the
// stream's configuration has been weakened or the stream has silently lost messages.
func (s *store) watchStream(ctx context.Context) {
	s.pollForDamage(ctx, streamCheckInterval, streamCheckInterval, s.log.Check)
}

// scrub periodically rereads the whole log to detect damage. In a cluster, it also checks each
// server's replica. Reads are throttled to leave CPU time for requests.
//
// The first pass begins at startup, because otherwise a node that is restarted every day would
// never scrub its log.
func (s *store) scrub(ctx context.Context) {
	var replicas sync.WaitGroup
	defer replicas.Wait()
	replicas.Go(func() { s.watchReplicas(ctx) })
	s.pollForDamage(ctx, 0, s.scrubInterval, func(ctx context.Context) error {
		return s.verifyEntries(ctx, s.ledger.State().Seq(), func(took time.Duration) { wait.For(ctx, 4*took) })
	})
}

// pollForDamage calls check periodically until ctx is canceled or check finds damage.
func (s *store) pollForDamage(ctx context.Context, first, every time.Duration, check func(context.Context) error) {
	for next := first; wait.For(ctx, next); {
		err := check(ctx)
		if errors.Is(err, eventlog.ErrUntrusted) {
			s.ledger.Fail(err)
			return
		}
		next = every
		if err != nil { // the check could not run, so retry sooner
			next = min(every, streamCheckInterval)
		}
	}
}

// verifyEntries reads every entry up to sequence `end` to verify the sequence numbers, the hash
// chain and the encoding. It passes the duration of each batch to the callback.
func (s *store) verifyEntries(ctx context.Context, end uint64, took func(time.Duration)) error {
	for seq := uint64(1); seq <= end && ctx.Err() == nil; {
		seq = max(seq, s.log.First())
		if seq > end { // archived entries are scrubbed separately
			break
		}
		began := time.Now()
		entries, err := s.credentialLog().Read(ctx, seq, 64)
		if err != nil {
			return err
		}
		if len(entries) == 0 { // a lagging replica may report the end too early
			var found events.Stored
			if found, err = eventlog.Seen(ctx, s.log, seq); err != nil {
				return err
			}
			entries = []events.Stored{found}
		}
		seq += uint64(len(entries))
		took(time.Since(began))
	}
	return ctx.Err()
}

// A watchedPath is a file or directory that a running node writes to.
type watchedPath struct {
	path string
	info os.FileInfo
}

// watchedPaths returns the files and directories that the node writes to. They need to be watched
// because writes to an open file still succeed after the file has been removed, but the data is
// lost when the process exits.
func watchedPaths(d *site.Directory, withLog bool) []watchedPath {
	paths := []string{site.AnchorDir(d.Options, d.Home), d.Home.SpoolDir(), filepath.Join(d.Home.SpoolDir(), spool.FileName)}
	if withLog {
		// Glob cannot fail, because the pattern is valid.
		log, _ := filepath.Glob(filepath.Join(d.Home.NATSDir(), "jetstream", "*", "streams", wire.LogStream, "msgs"))
		paths = append(paths, log...)
	}
	return watchPaths(paths...)
}

func watchPaths(paths ...string) (all []watchedPath) {
	for _, path := range paths {
		if found, err := os.Stat(path); err == nil {
			all = append(all, watchedPath{path, found})
		}
	}
	return all
}

// firstRemovedPath returns the first path that was removed or replaced, or "" if there is none.
func firstRemovedPath(all []watchedPath) string {
	for _, p := range all {
		if now, err := os.Stat(p.path); os.IsNotExist(err) || err == nil && !os.SameFile(p.info, now) {
			return p.path
		}
	}
	return ""
}
