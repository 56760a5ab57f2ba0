// Package store holds a node's log, anchor and projection. The ledger is trusted as long as all three
// agree and the NATS server reports no lost messages (specification section 16). The store checks
// that when it is opened, and keeps looking for damage afterward. The invariants that its comments
// cite are in embedded/invariants.go.
//
// At startup, a node reads segments of the archive only if it must rebuild its projection or catch
// up (invariant M12). Other lost data that is derived from the log is rebuilt from the segments in
// the background. The feed waits for those that it needs, unless they were forgotten. Readers use
// the archive directory from their own settings, or else the one that the newest `archived` event
// records.
package store

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// A Store holds the ledger's log, its anchor and its projection.
type Store struct {
	Log         *eventlog.Stream // nil if the stream is missing or misconfigured
	Projection  *projector.Projection
	Segments    *archive.Segments // serves the log's archived entries
	IsPurgeable bool              // whether archived entries can be purged from the stream

	home          *home.Home
	scrubInterval time.Duration
	logger        *slog.Logger
	ledger        *leadership.Authority // is notified when the store finds damage
	monitor       *monitor.Monitor
	hasMetrics    bool
	isShared      bool           // other nodes can append to the log
	opened        events.Instant // when the store was opened
	onEntry       func(*events.Stored)

	anchor      *anchor.Anchor         // nil if the anchor file is missing
	anchorError atomic.Pointer[string] // the error from the last anchor write, if any
	responded   atomic.Int64           // monotonic time of the log's last response
	appending   sync.Mutex             // held during an append, and while the log's leader is moved
	// fault is why the log failed its checks at the start, and anchorErr why the anchor did.
	fault, anchorErr error
	created          time.Time // when the stream was created; zero if it is missing
	// isAnchorMissing is set if the anchor did not exist at the start, as when a disk is not mounted.
	isAnchorMissing bool
	// reached is the highest sequence number that has been saved in the data directory with
	// [home.Home.ReachEntry]. Only AnchorLastEntry uses this field.
	reached uint64
}

// Open opens the log, the anchor and the projection. They are closed when d is released.
//
// If the three are inconsistent, the store records why, and can still serve reads.
func Open(ctx context.Context, d *site.Directory, conns *site.Connections, js jetstream.JetStream, authority *leadership.Authority, m *monitor.Monitor) (*Store, error) {
	s := &Store{home: d.Home, scrubInterval: time.Duration(d.Config.ScrubEvery), logger: d.Options.Logger, ledger: authority, monitor: m,
		hasMetrics: !d.Options.NoMetrics, isShared: conns.IsShared(), onEntry: d.Options.OnEntry, opened: events.InstantOf(time.Now())}
	s.Segments = archive.NewSegments(d.Config.Archive.Dir)
	if stream, err := js.Stream(ctx, wire.LogStream); err == nil { // Attach reports an error
		s.created = stream.CachedInfo().Created
	}
	s.Log, s.fault = eventlog.Attach(ctx, js, eventlog.Config{LedgerID: d.Home.LedgerID(), Replicas: conns.Replicas(d.Config), Alone: !conns.IsShared(), Archive: s.Segments})
	if isInconclusive(s.fault) {
		return nil, s.fault
	}
	var err error
	if s.Projection, err = offline.OpenProjection(d.Home.ProjectionDir(), d.Home.LedgerID(), s.projectionOptions()); err != nil {
		return nil, err
	}
	d.OnRelease(func(context.Context) error { return s.Projection.Close() })
	var mark anchor.Mark
	s.anchor, mark, s.anchorErr = trust.OpenAnchor(d)
	if s.anchor != nil {
		d.OnRelease(func(context.Context) error { return s.anchor.Close() })
	}
	s.isAnchorMissing = !site.PathExists(filepath.Join(site.AnchorDir(d.Options, d.Home), "anchor"))
	if s.Log == nil {
		s.fault = trust.WithAnchorPosition(s.fault, mark)
		return s, nil
	}
	var isSuperseded bool
	if s.anchorErr == nil {
		isSuperseded, s.fault = s.checkHistory(ctx, mark)
	}
	// Apply the intact entries to the projection even if the log is untrusted, so that the node can
	// still serve reads.
	if err := s.Projection.CatchUp(ctx, s.credentialLog(), func(done, total uint64) { d.Options.Progress("projection", done, total) }); s.IsConsistent() {
		s.fault = err
	}
	if s.IsConsistent() && isSuperseded {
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

// IsConsistent reports whether the log, the anchor and the projection agreed at the start.
func (s *Store) IsConsistent() bool { return s.fault == nil && s.anchorErr == nil }

func (s *Store) projectionOptions() projector.Options {
	return projector.Options{Now: s.ledger.Instant, Logger: s.logger, Folded: s.ledger.Folded}
}

// checkHistory verifies the log against the anchor and the projection. It discards a projection
// that belongs to an older generation, and reports whether the anchor does.
func (s *Store) checkHistory(ctx context.Context, mark anchor.Mark) (isSuperseded bool, err error) {
	if mark, err = trust.FollowMigration(ctx, s.Log, s.anchor, mark); err != nil {
		return false, err
	}
	status, err := trust.CheckFingerprint(ctx, s.Log, mark)
	if err != nil {
		return false, err
	}
	s.IsPurgeable = status.Purgeable
	head := s.Projection.State().Head()
	r, err := trust.RequireMarks(ctx, marks.Stream{Log: s.Log, Known: head}, trust.AnchorMark(mark), trust.ProjectionMark(head))
	if err == nil && r.Supersedes(marks.Projection, "") {
		err = s.discardProjection()
	}
	if err == nil && status.Bytes <= maxStartupScrubBytes {
		err = s.verifyEntries(ctx, status.LastSeq, func(time.Duration) {})
	}
	return r.Supersedes(marks.Anchor, ""), err
}

// discardProjection replaces the projection with an empty one, and deletes the Merkle tree.
func (s *Store) discardProjection() error {
	s.logger.Warn("rebuilding the projection", "reason", "it contains entries whose loss an operator has accepted")
	dir, opts := s.home.ProjectionDir(), s.projectionOptions()
	if err := errors.Join(s.Projection.Close(), os.RemoveAll(s.home.TreeDir())); err != nil {
		return err
	}
	if err := projector.Reset(dir, opts); err != nil {
		return err
	}
	fresh, err := projector.Open(dir, opts)
	if err == nil {
		s.Projection = fresh
	}
	return err
}

// Guarded returns the store as the guard of the marks needs it, with the results of the checks at the start.
func (s *Store) Guarded() safeguard.Store {
	return safeguard.Store{Log: s.Log, Created: s.created, Projection: s.Projection, Fault: s.fault, AnchorErr: s.anchorErr,
		IsAnchorMissing: s.isAnchorMissing, Anchor: s.anchorMark, Mark: s.Mark}
}

// RepairCheck is the problem of a node that is repairing its projection.
const RepairCheck = "projection"

// Describe adds the state of the log and the projection to a view.
func (s *Store) Describe(v *monitor.View) {
	if v.Distrusted == "" { // a node that does not trust its log does not poll it
		v.LogSilent = s.Silence()
	}
	if err := s.Projection.Fault(); err != nil {
		v.Problems = append(v.Problems, monitor.Problem{Check: RepairCheck,
			Message: "the projection is being repaired from the log; until the repair is complete, effect histories are " +
				"unavailable, requests about finished or waiting effects may fail, and a large backlog is not sent: " + err.Error()})
	}
}
