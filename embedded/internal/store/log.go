package store

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// RecordResponse notes that the log has just responded.
func (s *Store) RecordResponse() { s.responded.Store(int64(time.Since(site.ProcessStart))) }

// Silence returns the time since the log last responded.
func (s *Store) Silence() time.Duration {
	return time.Since(site.ProcessStart) - time.Duration(s.responded.Load())
}

// A Reader is the subset of the log's methods that queries and the feed need.
type Reader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Last(context.Context) (uint64, error)
	Recent(events.Digest) (events.Stored, bool)
}

// Reader returns the log, or a stand-in if the log is missing.
func (s *Store) Reader() Reader {
	if s.Log == nil {
		return noLog{}
	}
	return s.Log
}

// noLog stands in for the log when the log is missing. Every read returns an error.
type noLog struct{}

func (noLog) Read(context.Context, uint64, int) ([]events.Stored, error) {
	return nil, eventlog.ErrUnavailable
}

func (noLog) Last(context.Context) (uint64, error)       { return 0, eventlog.ErrUnavailable }
func (noLog) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }

// WriterLog returns the log for the node's writer.
func (s *Store) WriterLog() WriterLog { return WriterLog{s.Log, s} }

// A WriterLog wraps the log to measure the writer's appends.
type WriterLog struct {
	*eventlog.Stream
	store *Store
}

// Append implements [eventlog.Log].
func (w WriterLog) Append(ctx context.Context, s events.Stored) error {
	began := time.Now()
	w.store.appending.Lock()
	defer w.store.appending.Unlock()
	w.store.monitor.Appends.Begin()
	err := w.Stream.Append(ctx, s)
	w.store.monitor.Appends.End(s.Seq, filterAppendFailure(ctx, err))
	if err == nil {
		w.store.RecordResponse()
		if w.store.hasMetrics {
			w.store.monitor.Appended(time.Since(began))
		}
	}
	return err
}

// filterAppendFailure returns err if it shows that the log cannot store entries, and nil otherwise.
func filterAppendFailure(ctx context.Context, err error) error {
	if ctx.Err() == nil && !errors.Is(err, eventlog.ErrConflict) && !errors.Is(err, eventlog.ErrTooLarge) {
		return err
	}
	return nil
}

// FoldLog keeps the projection up to date with the log.
func (s *Store) FoldLog(ctx context.Context) {
	err := s.Projection.Run(ctx, projectedLog{s.credentialLog(), s, &holdreason.Journal{Logger: s.logger}})
	if ctx.Err() == nil {
		s.ledger.Fail(err)
	}
}

// projectedLog wraps the log to count the entries that the projection reads, and to write a log
// line for each new alarm and hold.
type projectedLog struct {
	credentialLog
	store *Store
	holds *holdreason.Journal
}

// Tail implements [eventlog.Log].
func (p projectedLog) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	s := p.store
	return p.credentialLog.Tail(ctx, from, prev, func(e events.Stored) error {
		err := fn(e)
		if err == nil && s.hasMetrics {
			s.monitor.Entry(&e)
		}
		if err == nil && e.Time >= s.opened { // older entries are being replayed
			s.logAlarms(&e)
			p.holds.Observe(s.Projection.State())
			if s.onEntry != nil {
				s.onEntry(&e)
			}
		}
		return err
	})
}

func (s *Store) logAlarms(e *events.Stored) {
	for i := range e.Events {
		switch ev := &e.Events[i]; d := ev.Data.(type) {
		case events.Contradicted:
			s.logger.Error("an effect is contradicted by later evidence; run effectd list --contradicted",
				"tenant", ev.Tenant, "operation", ev.Operation, "effect", ev.EffectID, "differs", d.Differs)
		case events.EvidenceUnapplied:
			s.logger.Warn("evidence for an effect could not be applied; run effectd ledger status",
				"tenant", ev.Tenant, "operation", ev.Operation, "effect", ev.EffectID, "cause", d.Cause)
		default:
		}
	}
}

// credentialLog wraps the log to learn when users and tokens were issued, from the entries that the
// node reads anyway.
type credentialLog struct {
	*eventlog.Stream
	credentials *monitor.Credentials
}

func (s *Store) credentialLog() credentialLog { return credentialLog{s.Log, &s.monitor.Credentials} }

// Read implements [eventlog.Log].
func (l credentialLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	entries, err := l.Stream.Read(ctx, from, limit)
	for i := range entries {
		l.credentials.Observe(&entries[i])
	}
	return entries, err
}

// Tail implements [eventlog.Log].
func (l credentialLog) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	return l.Stream.Tail(ctx, from, prev, func(e events.Stored) error {
		l.credentials.Observe(&e)
		return fn(e)
	})
}
