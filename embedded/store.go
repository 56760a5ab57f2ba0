package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// store is the ledger's log, together with the anchor and the projection. The ledger is trusted
// while the three agree and the server reports no loss (SPEC 16).
type store struct {
	home          *home.Home
	scrubInterval time.Duration
	logger        *slog.Logger
	ledger        *leadership.Authority // is notified of any damage
	monitor       *monitor.Monitor      // nil if metrics are off
	problems      *monitor.Problems

	log        *eventlog.Stream // nil if the stream is missing or misconfigured
	anchor     *anchor.Anchor   // nil if it is missing
	projection *projector.Projection
	health     storeHealth
	reached    uint64 // the last entry that the directory has recorded as seen; only markEnd uses it
}

// storeHealth records whether the log responds and the anchor is writable.
type storeHealth struct {
	anchorError atomic.Pointer[string] // why the last write of the anchor failed, if it did
	responded   atomic.Int64           // monotonic time of the log's last response
}

func (h *storeHealth) noteResponse() { h.responded.Store(int64(time.Since(started))) }

// silence returns the time since the log last responded.
func (h *storeHealth) silence() time.Duration {
	return time.Since(started) - time.Duration(h.responded.Load())
}

// openStore opens the log, the anchor and the projection. distrust is the reason why they cannot be
// trusted together. After a fatal error, nothing can be served. Releasing d closes the store.
func openStore(ctx context.Context, d *directory, conns *connections, js jetstream.JetStream, authority *leadership.Authority, m *monitor.Monitor) (s *store, distrust, fatal error) {
	s = &store{home: d.home, scrubInterval: time.Duration(d.config.ScrubEvery), logger: d.opts.Logger, ledger: authority, problems: &m.Problems}
	if !d.opts.NoMetrics {
		s.monitor = m
	}
	s.log, distrust = eventlog.Attach(ctx, js, eventlog.Config{LedgerID: d.home.LedgerID(), Replicas: conns.replicas(d.config), Alone: !conns.isShared()})
	if distrust != nil && !errors.Is(distrust, eventlog.ErrUntrusted) {
		return nil, nil, distrust
	}
	if s.projection, fatal = openProjection(d.home.ProjectionDir(), d.home.LedgerID(), projector.Options{Now: authority.Instant, Logger: s.logger, Folded: authority.Folded}); fatal != nil {
		return nil, nil, fatal
	}
	d.onRelease(func(context.Context) error { return s.projection.Close() })
	var mark anchor.Mark
	var err error
	if s.anchor, mark, err = d.openAnchor(); distrust == nil {
		distrust = err
	}
	if s.anchor != nil {
		d.onRelease(func(context.Context) error { return s.anchor.Close() })
	}
	if distrust == nil {
		distrust = s.checkHistory(ctx, mark)
	}
	if s.log == nil {
		return s, known(distrust, mark), nil
	}
	// What is intact is folded in any case: reads go on.
	if err := s.projection.CatchUp(ctx, s.log, func(done, total uint64) { d.opts.Progress("projection", done, total) }); distrust == nil {
		distrust = err
	}
	if distrust != nil && !errors.Is(distrust, eventlog.ErrUntrusted) {
		return nil, nil, distrust // a failed check proves nothing
	}
	return s, distrust, nil
}

// lastWithin asks for the end of the log.
func (s *store) lastWithin(d time.Duration) (uint64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return s.log.Last(ctx)
}

// foldLog keeps the projection up with the log.
func (s *store) foldLog(ctx context.Context) {
	err := s.projection.Run(ctx, projectedLog{s.log, s.monitor})
	if ctx.Err() == nil {
		s.ledger.Distrust(err.Error())
	}
}

// logReader is the log as histories need it.
type logReader interface {
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
}

// noLog is read where there is no stream to read.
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

// openProjection opens the projection of a ledger; one that is damaged, of another
// format or of another ledger is dropped, and folded again from the log.
func openProjection(dir string, of events.LedgerID, opts projector.Options) (*projector.Projection, error) {
	p, err := projector.Open(dir, opts)
	if err == nil {
		if head := p.State().Head(); head.Seq > 0 && head.LedgerID != of {
			err = errors.Join(projector.ErrRebuild, errors.New("it is of another ledger"), p.Close())
		}
	}
	if !errors.Is(err, projector.ErrRebuild) {
		return p, err
	}
	opts.Logger.Warn("the projection is rebuilt", "reason", err)
	if err := projector.Reset(dir, opts); err != nil {
		return nil, err
	}
	return projector.Open(dir, opts)
}

// anchorFault is the distrust that follows from an anchor that cannot be read.
func anchorFault(err error) error {
	return eventlog.Unread(0, fmt.Errorf("anchor: %w", err))
}

func distrust(seq uint64, reason string) error { return &eventlog.Distrust{Reason: reason, Seq: seq} }

// known adds to the distrust of a missing stream up to which entry the anchor has seen it.
func known(err error, mark anchor.Mark) error {
	var d *eventlog.Distrust
	if mark.Seq == 0 || !errors.As(err, &d) {
		return err
	}
	return distrust(d.Seq, fmt.Sprintf("%s; the anchor has seen entry %d", d.Reason, mark.Seq))
}

// checkHistory compares the log with what anchor and projection know of it.
func (s *store) checkHistory(ctx context.Context, mark anchor.Mark) error {
	status, err := checkAnchor(ctx, s.log, mark)
	if err != nil {
		return err
	}
	head := s.projection.State().Head()
	if err := checkMark(ctx, s.log, status.LastSeq, "the projection", head.Seq, head.SHA256); err != nil || status.Bytes > smallLog {
		return err
	}
	return s.reread(ctx, status.LastSeq, func(time.Duration) {})
}

// checkAnchor compares a log with what the anchor has seen of it.
func checkAnchor(ctx context.Context, log eventlog.Log, mark anchor.Mark) (eventlog.Status, error) {
	status, err := log.Status(ctx)
	if err != nil {
		return status, err
	}
	if status.Fingerprint(mark.LedgerID) != mark.Fingerprint {
		return status, distrust(0, "the stream has another fingerprint than the anchor: it was made anew")
	}
	return status, checkMark(ctx, log, status.LastSeq, "the anchor", mark.Seq, mark.SHA256)
}

// checkMark compares a log that ends at last with what somebody remembers of it.
func checkMark(ctx context.Context, log eventlog.Log, last uint64, who string, seq uint64, sha events.Digest) error {
	if seq == 0 {
		return nil
	}
	found, err := eventlog.Seen(ctx, log, seq)
	if errors.Is(err, eventlog.ErrUntrusted) && last < seq {
		return distrust(last+1, fmt.Sprintf("the log ends at %d, %s has seen %d", last, who, seq))
	}
	if err != nil {
		return err
	}
	if found.SHA256 != sha {
		return distrust(seq, "it is not the one that "+who+" has seen")
	}
	return nil
}

// Mark has the anchor know an entry, durably: a claim before its effect is sent (M4). An anchor of
// another log ends all trust; one that cannot be written holds claims up until it can be.
func (s *store) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	err := s.anchor.Ensure(ctx, anchor.Mark{LedgerID: s.home.LedgerID(), Fingerprint: s.ledger.State().Head().Fingerprint,
		Seq: seq, SHA256: sha, Time: events.InstantOf(time.Now())})
	if errors.Is(err, anchor.ErrOther) {
		s.ledger.Distrust(err.Error())
	}
	unwritten := ""
	if err != nil {
		unwritten = err.Error()
	}
	s.health.anchorError.Store(&unwritten)
	return err
}

// keepAnchor marks the end of the log every second.
func (s *store) keepAnchor(ctx context.Context) {
	for ctx.Err() == nil {
		s.markEnd(ctx)
		wait.For(ctx, time.Second)
	}
}

// markEnd marks the end of the log that can be trusted.
func (s *store) markEnd(ctx context.Context) {
	if s.ledger.Distrusted() != "" {
		return
	}
	head := s.ledger.State().Head()
	// Not cancelled by a stop: that would look like an anchor that cannot be written.
	if err := s.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256); err != nil {
		s.logger.Error("the anchor cannot be written: nothing is claimed", "error", err)
	} else if s.reached != head.Seq && s.home.Reach(head.Seq) == nil { // again next time
		s.reached = head.Seq
	}
}

// checkEvery is how often the stream is asked what it is and what it lost.
const checkEvery = 10 * time.Second

// smallLog is a log, in bytes, that a start reads whole: it takes a moment.
const smallLog = 4 << 20

// watch looks for what a store does silently: a weaker configuration, lost or
// deleted messages. What it finds ends all trust.
func (s *store) watch(ctx context.Context) {
	s.doubt(ctx, checkEvery, checkEvery, s.log.Check)
}

// scrub reads the whole log again, from the start of the node on: one that is started
// anew every day would never get to it otherwise. It is slow, to leave the processor to
// those who ask. In a cluster it also checks each server's copy.
func (s *store) scrub(ctx context.Context) {
	var replicas sync.WaitGroup
	defer replicas.Wait()
	replicas.Go(func() { s.watchReplicas(ctx) })
	s.doubt(ctx, 0, s.scrubInterval, func(ctx context.Context) error {
		return s.reread(ctx, s.ledger.State().Seq(), func(took time.Duration) { wait.For(ctx, 4*took) })
	})
}

// doubt looks for damage again and again, until ctx ends or it is found.
func (s *store) doubt(ctx context.Context, first, every time.Duration, look func(context.Context) error) {
	for next := first; wait.For(ctx, next); {
		err := look(ctx)
		if errors.Is(err, eventlog.ErrUntrusted) {
			s.ledger.Distrust(err.Error())
			return
		}
		if next = every; err != nil { // it could not be looked at
			next = min(every, checkEvery)
		}
	}
}

// reread reads every entry up to an end: sequence, chain and form are checked by the
// log. took is told after each part how long it took.
func (s *store) reread(ctx context.Context, end uint64, took func(time.Duration)) error {
	for seq := uint64(1); seq <= end && ctx.Err() == nil; {
		began := time.Now()
		entries, err := s.log.Read(ctx, seq, 64)
		if err != nil {
			return err
		}
		if len(entries) == 0 { // in a cluster that may be said too early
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

// place is a directory or file that a running node writes to.
type place struct {
	path  string
	found os.FileInfo
}

// places are the files and directories that the node writes to. If one is removed while it is open,
// every write still succeeds, but nothing of it is there after the end of the process.
func (d *directory) places(withLog bool) (all []place) {
	paths := []string{d.opts.anchorDir(d.home), d.home.SpoolDir(), filepath.Join(d.home.SpoolDir(), spool.FileName)}
	if withLog {
		log, _ := filepath.Glob(filepath.Join(d.home.NATSDir(), "jetstream", "*", "streams", wire.LogStream, "msgs")) // the pattern is right
		paths = append(paths, log...)
	}
	for _, path := range paths {
		if found, err := os.Stat(path); err == nil {
			all = append(all, place{path, found})
		}
	}
	return all
}

// removed is the first of the places that is not there any more, or is another; empty if
// all are.
func removed(all []place) string {
	for _, p := range all {
		if now, err := os.Stat(p.path); os.IsNotExist(err) || err == nil && !os.SameFile(p.found, now) {
			return p.path
		}
	}
	return ""
}
