package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// logReader is the subset of the log's methods that the feed uses.
type logReader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Last(ctx context.Context) (uint64, error)
	// Recent returns the cached entry with the given digest.
	Recent(events.Digest) (events.Stored, bool)
}

// End describes the known end of the log: its last entry and the total number of events.
type End struct {
	Seq, Events uint64
	SHA256      events.Digest
	Archived    uint64 // sequence number of the last archived entry, or 0 if there is none
	Offset      uint64 // is added to an event's ordinal to give its number (invariant F8)
}

// Config configures a feed and its stream. Zero values select defaults.
type Config struct {
	LedgerID events.LedgerID
	Replicas int // defaults to 1
	// MaxBytes is the stream's size limit. When it is exceeded, the oldest messages are dropped.
	// Zero means no limit.
	MaxBytes int64
	MaxAge   time.Duration // 0 means no limit
	Domain   string        // the JetStream domain, if any
	// If KeepLimits is set, MaxBytes and MaxAge are applied only when the stream is created. The
	// limits of an existing stream are left unchanged, because another node manages them.
	KeepLimits bool
	// End returns the known end of the log without blocking. Once Await has returned for an entry,
	// the result of End includes that entry.
	End func() End
	// Await blocks until the log is known to contain the entry with the given sequence number.
	Await func(ctx context.Context, seq uint64) error
	// Forgotten returns the last entry of the part of the archive that an operator has given up, or 0.
	// A new stream begins after the entries of that part that are lost.
	Forgotten func() uint64
	// Frames opens a connection to which the feed can write raw NATS protocol frames. If Frames is
	// nil, the feed publishes through the NATS client library, which is slower.
	Frames func() (io.WriteCloser, error)
	// NewEpoch returns a unique epoch ID.
	NewEpoch func() string
	// Traces provides the trace contexts of requests.
	Traces *Traces
	// Opened is called each time the stream has been opened or created.
	Opened func(context.Context) error
	// Wait is the timeout for each server request (default 5 s).
	Wait   time.Duration
	Logger *slog.Logger
}

const (
	defaultWait = 5 * time.Second
	// The feed pauses after each batch so that new events accumulate and can be published together.
	// At rates of up to 5,000 events per second, it uses the minimum pause to keep latency low. At
	// higher rates the pause grows to the maximum, because large batches cost about 25% less per
	// event.
	minPause      = 20 * time.Millisecond
	maxPause      = 40 * time.Millisecond
	pausePerEvent = time.Second / 5000

	entriesPerRead = 64 // entries per read
	minBackoff     = 100 * time.Millisecond
	maxBackoff     = 5 * time.Second
	pollInterval   = 5 * time.Second // how often the stream is checked while the log is idle
)

// A Feed publishes the log's events to the feed stream for as long as [Feed.Run] is running. It is
// safe for concurrent use.
type Feed struct {
	cfg         Config
	js          jetstream.JetStream
	nc          *nats.Conn
	log         logReader
	stallReason atomic.Pointer[string] // why the feed has stalled, or nil
	backoff     time.Duration          // Run's current retry delay
	created     string                 // the epoch of the last stream that Run has created
	search      *startSearch           // nil unless the stream is missing
	measured    atomic.Uint64          // the number of entries that searches have measured
}

// New returns a new Feed. The connection nc must not be used for anything else, so that the feed's
// traffic cannot delay the log (invariant F4).
func New(nc *nats.Conn, l logReader, c Config) (*Feed, error) {
	c.Wait = cmp.Or(c.Wait, defaultWait)
	c.Traces = cmp.Or(c.Traces, &Traces{})
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Forgotten == nil {
		c.Forgotten = func() uint64 { return 0 }
	}
	js, err := natsconn.JetStream(nc, c.Domain)
	if err != nil {
		return nil, fmt.Errorf("feed: %w", err)
	}
	return &Feed{cfg: c, js: js, nc: nc, log: l}, nil
}

// Run publishes events until ctx is canceled. It retries whenever the stream or the log is
// unavailable.
func (f *Feed) Run(ctx context.Context) {
	defer f.stallReason.Store(nil)
	for f.backoff = minBackoff; ctx.Err() == nil; f.backoff = min(2*f.backoff, maxBackoff) {
		err := f.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		progressed := f.stallReason.Load() == nil // the feed made progress since the last error
		if progressed || errors.Is(err, errResync) {
			f.backoff = minBackoff
		}
		if !errors.Is(err, errResync) {
			if progressed {
				f.cfg.Logger.Warn("feed stalled", "error", err)
			}
			reason := err.Error()
			f.stallReason.Store(&reason)
		}
		wait.For(ctx, f.backoff)
	}
}

// errResync is returned when the feed has to inspect the stream again to find out where to resume
// publishing.
var errResync = errors.New("the feed stream changed unexpectedly")

// follow opens the stream, continues after its last message, and publishes new events until an
// error occurs.
func (f *Feed) follow(ctx context.Context) error {
	stream, at, err := f.findPlace(ctx)
	if errors.Is(err, errMismatch) {
		if err = f.deleteStream(ctx, err); err == nil {
			return errResync
		}
	}
	if err != nil {
		return err
	}
	p, err := f.newPublisher(stream)
	if err != nil {
		return err
	}
	defer p.close()
	for {
		first := at.ordinal
		if at, err = f.publishAvailable(ctx, p, at); err != nil {
			return err
		}
		f.stallReason.Store(nil)
		// Skip the pause if a full batch of events is already waiting (invariant F5).
		if f.cfg.End().Events >= at.ordinal+publishWindow && at.ordinal > first {
			continue
		}
		if !wait.For(ctx, batchPause(at.ordinal-first, f.cfg.Replicas)) {
			return ctx.Err()
		}
		if err = f.awaitNextEvent(ctx, at, p.offset); err != nil {
			return err
		}
	}
}

// findPlace opens or creates the stream, and returns the cursor of the next event to publish. It
// returns [errMismatch] if the stream has to be rebuilt.
func (f *Feed) findPlace(ctx context.Context) (stream jetstream.Stream, at cursor, err error) {
	stream, err = f.openStream(ctx)
	isMissing := errors.Is(err, jetstream.ErrStreamNotFound)
	if err != nil && !isMissing {
		return nil, at, err
	}
	// The stream was read first, so a gap that another node has applied to it is in this part of the log.
	if err = f.awaitEndOfLog(ctx); err != nil {
		return nil, at, err
	}
	switch offset := f.cfg.End().Offset; {
	case isMissing:
		stream, at, err = f.create(ctx, offset)
	case OffsetOf(stream.CachedInfo()) != offset:
		err = errRenumbered
	}
	if err == nil {
		f.search = nil
		err = f.cfg.Opened(ctx)
	}
	if err == nil && !isMissing {
		at, err = f.resume(ctx, stream)
	}
	return stream, at, err
}

// awaitEndOfLog waits until this node has read the log. An earlier end could lack a gap (invariant F8),
// and would give a new stream an earlier start.
func (f *Feed) awaitEndOfLog(ctx context.Context) error {
	last, err := f.log.Last(ctx)
	if err != nil {
		return fmt.Errorf("cannot determine the end of the log: %w", err)
	}
	waiting, cancel := context.WithTimeout(ctx, 2*f.cfg.Wait)
	defer cancel()
	if err = f.cfg.Await(waiting, last); errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("only %d of the log's %d entries have been read so far", f.cfg.End().Seq, last)
	}
	return err
}

// awaitNextEvent blocks until the log contains the event that the cursor points to. While waiting,
// it periodically checks that the stream has not been deleted or truncated, since that would
// otherwise go unnoticed until the next event is published.
func (f *Feed) awaitNextEvent(ctx context.Context, at cursor, offset uint64) error {
	for {
		waiting, cancel := context.WithTimeout(ctx, pollInterval)
		err := f.cfg.Await(waiting, at.seq)
		cancel()
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		stream, err := f.js.Stream(ctx, wire.FeedStream)
		isTruncated := err == nil && CountPublished(stream.CachedInfo(), offset)+1 < at.ordinal
		if isTruncated || errors.Is(err, jetstream.ErrStreamNotFound) {
			return errResync
		}
	}
}

// batchPause returns how long to pause after publishing a batch with the given number of events.
// A replicated stream always gets the longest pause, because each batch costs every server an fsync
// on the disk that also stores the log.
func batchPause(fed uint64, replicas int) time.Duration {
	if replicas > 1 {
		return maxPause
	}
	return min(max(time.Duration(fed)*pausePerEvent, minPause), maxPause)
}

// publishAvailable publishes all events from the cursor to the current end of the log, and returns
// a cursor that points to the next event.
func (f *Feed) publishAvailable(ctx context.Context, p *publisher, at cursor) (cursor, error) {
	end := f.cfg.End()
	if end.Offset != p.offset {
		return at, errResync
	}
	for at.seq <= end.Seq {
		entries, err := eventlog.Since(ctx, f.log, at.seq, eventlog.Tip{Seq: end.Seq, SHA256: end.SHA256}, entriesPerRead)
		// the result can be empty if the server that replied is lagging
		if err != nil || len(entries) == 0 {
			return at, err
		}
		for i := range entries {
			if at, err = f.publishEntry(ctx, p, &entries[i], at, entries[i].Seq == end.Seq); err != nil {
				return at, err
			}
		}
	}
	return at, nil
}

// A cursor identifies an event both by its ordinal and by its position in the log, which consists of
// an entry and an index within that entry.
type cursor struct {
	ordinal uint64
	seq     uint64
	index   int
}

// publishEntry publishes the events of entry e, starting at the cursor, and returns a cursor that
// points to the next entry. If `last` is true, it waits until the server has stored all of the
// messages.
func (f *Feed) publishEntry(ctx context.Context, p *publisher, e *events.Stored, at cursor, last bool) (cursor, error) {
	if p.offset == 0 && at.index == 0 && slices.ContainsFunc(e.Events, recordsGap) {
		if err := f.renewEpoch(ctx); err != nil {
			return at, err
		}
	}
	for ; at.index < len(e.Events); at.index++ {
		if err := p.publishEvent(ctx, e, at.index, p.offset+at.ordinal, last && at.index == len(e.Events)-1); err != nil {
			return at, err
		}
		at.ordinal++
	}
	return cursor{ordinal: at.ordinal, seq: at.seq + 1}, nil
}

// Status returns the range of events in the stream, the feed's lag, and the reason for any stall.
func (f *Feed) Status(ctx context.Context) wire.Feed {
	s, _ := f.measure(ctx)
	return s
}

// measure returns the feed's status, and the ordinal of its last event.
func (f *Feed) measure(ctx context.Context) (s wire.Feed, published uint64) {
	if reason := f.stallReason.Load(); reason != nil {
		s.Reason = *reason
	}
	end := f.cfg.End()
	stream, err := f.js.Stream(ctx, wire.FeedStream)
	switch {
	case err == nil:
		info := stream.CachedInfo()
		s.Epoch, s.First, s.Last = info.Config.Metadata[Epoch], info.State.FirstSeq, info.State.LastSeq
		published = CountPublished(info, end.Offset)
	case s.Reason != "":
	case errors.Is(err, jetstream.ErrStreamNotFound):
		s.Reason = "the stream " + wire.FeedStream + " is missing"
	default:
		s.Reason = "the stream " + wire.FeedStream + " is not responding"
	}
	s.Behind = max(end.Events, published) - published
	return s, published
}

// AwaitEvent blocks until the stream has reached the event with the given ordinal. A rebuild can take
// any time, so it fails only once the feed has made no progress for the duration `patience`.
func (f *Feed) AwaitEvent(ctx context.Context, ordinal uint64, patience time.Duration) error {
	var last, measured uint64
	stalled := time.NewTimer(patience)
	defer stalled.Stop()
	for {
		s, published := f.measure(ctx)
		if published >= ordinal {
			return nil
		}
		if published > last || f.measured.Load() > measured {
			last, measured = published, f.measured.Load()
			stalled.Reset(patience)
		}
		select {
		case <-stalled.C:
			return errors.New(cmp.Or(s.Reason, "the feed is not advancing"))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(minPause):
		}
	}
}
