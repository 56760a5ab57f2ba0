package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// log is what the feed follows.
type log interface {
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
	Last(ctx context.Context) (uint64, error)
	// Recent is an entry that the process has at hand, by the digest of its bytes.
	Recent(events.Digest) (events.Stored, bool)
}

// End is how far the log is known to go: its last entry, and how many events there
// are up to there.
type End struct {
	Seq, Events uint64
	SHA256      events.Digest
}

// Config is how the feed is made and fed. Zero means default.
type Config struct {
	LedgerID events.LedgerID
	Replicas int           // (1)
	MaxBytes int64         // oldest dropped (0: no bound)
	MaxAge   time.Duration // (0: no bound)
	// KeepLimits: both are for a stream that is made here; of one that is there they are
	// another node's to say.
	KeepLimits bool
	// End answers at once, and is never behind what Await has waited for.
	End func() End
	// Await waits until the log is known to have an entry.
	Await func(ctx context.Context, seq uint64) error
	// Frames opens a connection that takes messages as the wire has them. Without it the
	// client library makes them, which costs more.
	Frames func() (io.WriteCloser, error)
	// NewEpoch names an epoch as no other is.
	NewEpoch func() string
	// Traces are those of requests, where known.
	Traces *Traces
	// Opened is told that the stream is there, which may be a new one.
	Opened func(context.Context) error
	// Wait bounds each question to the server (default 5 s).
	Wait   time.Duration
	Logger *slog.Logger
}

const (
	defaultWait = 5 * time.Second
	// The feed rests after each batch, and what comes meanwhile goes out together. Up to
	// 5,000 events a second a rest is short, and so nothing waits long. When more come it
	// grows to the longest: an event costs a quarter less among many.
	shortestRest = 5 * time.Millisecond
	longestRest  = 40 * time.Millisecond
	restPerEvent = time.Second / 5000

	readMost  = 64 // entries at a time
	firstTry  = 100 * time.Millisecond
	lastTries = 5 * time.Second
	lookEvery = 5 * time.Second // at the stream, while the log does not go on
)

// Feed writes the stream while Run runs. Its methods may be called concurrently.
type Feed struct {
	cfg   Config
	js    jetstream.JetStream
	nc    *nats.Conn
	log   log
	fault atomic.Pointer[string] // why it does not go on
	wait  time.Duration          // before the next try, of Run
}

// New is a feed on a connection of its own: what it writes must not stand in the way
// of the log (F4).
func New(nc *nats.Conn, l log, c Config) (*Feed, error) {
	c.Wait = cmp.Or(c.Wait, defaultWait)
	c.Traces = cmp.Or(c.Traces, &Traces{})
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, fmt.Errorf("feed: %w", err)
	}
	return &Feed{cfg: c, js: js, nc: nc, log: l}, nil
}

// Run feeds until ctx ends, however often the stream or the log is away.
func (f *Feed) Run(ctx context.Context) {
	defer f.fault.Store(nil)
	for f.wait = firstTry; ctx.Err() == nil; f.wait = min(2*f.wait, lastTries) {
		err := f.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		went := f.fault.Load() == nil // since the last trouble
		if went || errors.Is(err, errAgain) {
			f.wait = firstTry
		}
		if !errors.Is(err, errAgain) {
			if went {
				f.cfg.Logger.Warn("the feed does not go on", "error", err)
			}
			says := err.Error()
			f.fault.Store(&says)
		}
		select {
		case <-ctx.Done():
		case <-time.After(f.wait):
		}
	}
}

// errAgain: the place where the feed goes on must be found again.
var errAgain = errors.New("the feed is not where it was")

// follow feeds from where the stream ends until something is in the way.
func (f *Feed) follow(ctx context.Context) error {
	stream, err := f.attach(ctx)
	if err == nil {
		err = f.cfg.Opened(ctx)
	}
	var at place
	if err == nil {
		at, err = f.resume(ctx, stream)
	}
	if errors.Is(err, errOther) {
		if err = f.discard(ctx); err == nil {
			return errAgain
		}
	}
	if err != nil {
		return err
	}
	p, err := f.publisher(stream)
	if err != nil {
		return err
	}
	defer p.close()
	for {
		first := at.number
		if at, err = f.feed(ctx, p, at); err != nil {
			return err
		}
		f.fault.Store(nil)
		if f.cfg.End().Events >= at.number+window && at.number > first { // enough has come meanwhile (F5)
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(rest(at.number - first)):
		}
		if err = f.await(ctx, at); err != nil {
			return err
		}
	}
}

// await waits until the log has an event for a place. Meanwhile it looks whether the stream still ends
// before that: else nobody would notice what became of it until the log goes on.
func (f *Feed) await(ctx context.Context, at place) error {
	for {
		waiting, over := context.WithTimeout(ctx, lookEvery)
		err := f.cfg.Await(waiting, at.seq)
		over()
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		stream, err := f.js.Stream(ctx, wire.FeedStream)
		if errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && stream.CachedInfo().State.LastSeq+1 < at.number {
			return errAgain
		}
	}
}

// rest is how long the feed gathers after a batch of so many events.
func rest(fed uint64) time.Duration {
	return min(max(time.Duration(fed)*restPerEvent, shortestRest), longestRest)
}

// feed publishes what the log has now, and returns the place behind it.
func (f *Feed) feed(ctx context.Context, p *publisher, at place) (place, error) {
	for end := f.cfg.End(); at.seq <= end.Seq; {
		entries, err := eventlog.Since(ctx, f.log, at.seq, eventlog.Tip{Seq: end.Seq, SHA256: end.SHA256}, readMost)
		if err != nil || len(entries) == 0 { // who answers may be behind the end
			return at, err
		}
		for i := range entries {
			if at, err = f.publish(ctx, p, &entries[i], at, entries[i].Seq == end.Seq); err != nil {
				return at, err
			}
		}
	}
	return at, nil
}

// place is where an event is: its number, its entry, and its index there.
type place struct {
	number uint64 // from 1
	seq    uint64
	index  int
}

// publish feeds what is left of an entry, and returns the place behind it. With the last
// one it waits until all are stored.
func (f *Feed) publish(ctx context.Context, p *publisher, e *events.Stored, at place, last bool) (place, error) {
	for ; at.index < len(e.Events); at.index++ {
		if err := p.put(ctx, e, at.index, at.number, last && at.index == len(e.Events)-1); err != nil {
			return at, err
		}
		at.number++
	}
	return place{number: at.number, seq: at.seq + 1}, nil
}

// Status is how the feed stands: what its stream holds, and what it does not hold yet.
func (f *Feed) Status(ctx context.Context) wire.Feed {
	var s wire.Feed
	if fault := f.fault.Load(); fault != nil {
		s.Reason = *fault
	}
	end := f.cfg.End().Events
	stream, err := f.js.Stream(ctx, wire.FeedStream)
	switch {
	case err == nil:
		info := stream.CachedInfo()
		s.Epoch, s.First, s.Last = info.Config.Metadata[Epoch], info.State.FirstSeq, info.State.LastSeq
	case s.Reason != "":
	case errors.Is(err, jetstream.ErrStreamNotFound):
		s.Reason = "the stream " + wire.FeedStream + " is missing"
	default:
		s.Reason = "the stream " + wire.FeedStream + " does not answer"
	}
	s.Behind = max(end, s.Last) - s.Last
	return s
}
