package eventlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// Stream is the JetStream implementation of [Log]. It does not start background goroutines, and the
// only cleanup required is closing the connection.
type Stream struct {
	js      jetstream.JetStream
	nc      *nats.Conn
	stream  jetstream.Stream
	api     string // JetStream API subject prefix, including the final dot
	cfg     Config
	initial Status // status when the stream was attached
	opener  *entryDecoder
	prefix  prefixCache

	acknowledged atomic.Uint64 // the last entry that this Stream appended
	lastLookup   singleflight.Group

	appended  appendNotifier
	appending chan struct{} // semaphore that allows one append at a time
	acks      *ackInbox     // nil until the first append
	pending   *events.Stored
	tail      Tip    // the last entry that this Stream appended
	verified  uint64 // the connection's reconnect count when the tail was last verified
}

var _ Log = (*Stream)(nil)

// Create creates the stream and attaches to it. It returns [ErrExists] if the stream already
// exists. Call Create only to initialize or recover a ledger, because a stream can appear to be
// missing when its data is merely unreadable, and recreating the stream would delete that data.
func Create(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	_, err := js.Stream(ctx, wire.LogStream)
	switch {
	case err == nil:
		return nil, fmt.Errorf("create %s: %w", wire.LogStream, ErrExists)
	case !errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, fmt.Errorf("create %s: %w: %w", wire.LogStream, ErrUnavailable, err)
	}
	_, err = js.CreateStream(ctx, cfg.StreamConfig())
	switch {
	case errors.Is(err, jetstream.ErrStreamNameAlreadyInUse):
		return nil, fmt.Errorf("create %s: %w", wire.LogStream, ErrExists)
	case err != nil:
		return nil, fmt.Errorf("create %s: %w", wire.LogStream, err)
	}
	return Attach(ctx, js, cfg)
}

// MadeFor returns the ID of the ledger that the stream was created for, or "" if the stream's
// metadata does not record one.
func MadeFor(ctx context.Context, js jetstream.JetStream) (events.LedgerID, error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return "", wrapStreamLookupError(wire.LogStream, err)
	}
	return events.LedgerID(stream.CachedInfo().Config.Metadata[ledgerIDKey]), nil
}

// Attach opens an existing stream. It returns a *Distrust if the stream is missing, does not meet
// the configuration requirements, or reports damage.
func Attach(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	stream, err := findStream(ctx, js, cfg)
	if err != nil {
		return nil, fmt.Errorf("attach: %w", wrapStreamLookupError(cfg.streamName(), err))
	}
	s := newStream(js, stream, cfg)
	if first := cfg.Omitted.Last + 1; first > 1 && first == s.initial.FirstSeq {
		s.prefix.known.Store(&purgedPrefix{first, cfg.Omitted})
	}
	if err := s.validate(ctx, stream.CachedInfo()); err != nil {
		return nil, err
	}
	return s, nil
}

func newStream(js jetstream.JetStream, stream jetstream.Stream, cfg Config) *Stream {
	return &Stream{
		js:        js,
		nc:        js.Conn(),
		stream:    stream,
		api:       beside.APIPrefix(js.Options()),
		cfg:       cfg.withDefaults(),
		initial:   statusFromStreamInfo(stream.CachedInfo()),
		opener:    newEntryDecoder(cfg.LedgerID),
		appending: make(chan struct{}, 1),
		verified:  math.MaxUint64,
	}
}

// Status implements [Log].
func (s *Stream) Status(ctx context.Context) (Status, error) {
	info, err := s.fetchInfo(ctx)
	if err != nil {
		return Status{}, fmt.Errorf("log status: %w", err)
	}
	return statusFromStreamInfo(info), nil
}

// Last implements [Log].
func (s *Stream) Last(ctx context.Context) (uint64, error) {
	st, err := s.Status(ctx)
	return st.LastSeq, err
}

// Check repeats the validation that [Attach] performs, and also verifies that the stream has not
// been replaced by another one. Any error that it returns is either a [*Distrust] or
// [ErrUnavailable].
func (s *Stream) Check(ctx context.Context) error {
	info, err := s.fetchInfo(ctx)
	if err != nil {
		return fmt.Errorf("check log: %w", err)
	}
	if !info.Created.Equal(s.initial.Created) {
		return &Distrust{Reason: "stream " + wire.LogStream + " was replaced by another stream with the same name"}
	}
	return s.validate(ctx, info)
}

// maxReadAttempts is the maximum number of attempts for a read-only request that times out.
// Retrying is worthwhile because a request can time out if the local machine stalls, even though
// the server is healthy.
const maxReadAttempts = 3

func (s *Stream) fetchInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	// Look up the stream again instead of calling s.stream.Info, which updates the handle's cached
	// info without holding a lock.
	stream, err := findStream(ctx, s.js, s.cfg)
	if err != nil {
		return nil, wrapStreamLookupError(s.cfg.streamName(), err)
	}
	return stream.CachedInfo(), nil
}

// findStream looks up the stream. In a cluster it retries on "not found", because a server takes
// some time to discover its streams at startup.
func findStream(ctx context.Context, js jetstream.JetStream, cfg Config) (stream jetstream.Stream, err error) {
	for n := 1; ; n++ {
		for range maxReadAttempts {
			within, cancel := context.WithTimeout(ctx, cfg.AckWait)
			stream, err = js.Stream(within, cfg.streamName())
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
				break
			}
		}
		if !errors.Is(err, jetstream.ErrStreamNotFound) || cfg.Replicas <= 1 || n == beside.Looks {
			return stream, err
		}
		if !wait.For(ctx, beside.Interval) {
			return nil, ctx.Err()
		}
	}
}

func wrapStreamLookupError(name string, err error) error {
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return &Distrust{Reason: "stream " + name + " is missing"}
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// diagnoseNoReply returns the error for a request that received no reply: a [*Distrust] if the
// stream no longer exists, or [ErrUnavailable] otherwise.
func (s *Stream) diagnoseNoReply(ctx context.Context, cause error) error {
	var d *Distrust
	if _, err := s.fetchInfo(ctx); errors.As(err, &d) {
		return d
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, cause)
}
