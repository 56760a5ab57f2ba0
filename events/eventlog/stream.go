package eventlog

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// Stream is the log on JetStream. It starts no goroutine of its own; closing
// the connection ends it.
type Stream struct {
	js     jetstream.JetStream
	nc     *nats.Conn
	stream jetstream.Stream
	api    string // prefix of the JetStream API subjects, with the last dot
	cfg    Config
	at     Status // as attached
	opener *opener

	appended  appended
	appending chan struct{} // holds the token of the one append in flight
	acks      *acks         // nil until the first append
	pending   *events.Stored
	tail      tip
	verified  uint64 // reconnects of the connection when the tail was last looked at
}

// tip is the last entry known to be in the log by an append of our own.
type tip struct {
	seq    uint64
	sha256 events.Digest
}

var _ Log = (*Stream)(nil)

// Create makes the stream and attaches to it. It is for `init` alone: where
// the data of a stream is merely unreadable, making it anew deletes it. It
// refuses, with ErrExists, when there is a stream of that name.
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

// MadeFor is the ledger for which the stream was made; empty if it does not say.
func MadeFor(ctx context.Context, js jetstream.JetStream) (events.LedgerID, error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return "", infoError(wire.LogStream, err)
	}
	return events.LedgerID(stream.CachedInfo().Config.Metadata[madeFor]), nil
}

// Attach opens an existing stream and refuses, with a *Distrust, one that is
// missing, weaker than required or admits damage.
func Attach(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	stream, err := find(ctx, js, cfg)
	if err != nil {
		return nil, fmt.Errorf("attach: %w", infoError(cfg.stream(), err))
	}
	if err := check(stream.CachedInfo(), cfg); err != nil {
		return nil, err
	}
	return newStream(js, stream, cfg), nil
}

func newStream(js jetstream.JetStream, stream jetstream.Stream, cfg Config) *Stream {
	return &Stream{
		js:        js,
		nc:        js.Conn(),
		stream:    stream,
		api:       beside.APIPrefix(js.Options()),
		cfg:       cfg.withDefaults(),
		at:        statusOf(stream.CachedInfo()),
		opener:    newOpener(cfg.LedgerID),
		appending: make(chan struct{}, 1),
		verified:  math.MaxUint64,
	}
}

// Status implements [Log].
func (s *Stream) Status(ctx context.Context) (Status, error) {
	info, err := s.info(ctx)
	if err != nil {
		return Status{}, fmt.Errorf("log status: %w", err)
	}
	return statusOf(info), nil
}

// Last implements [Log].
func (s *Stream) Last(ctx context.Context) (uint64, error) {
	st, err := s.Status(ctx)
	return st.LastSeq, err
}

// Check judges the stream again as Attach did: somebody may have changed,
// damaged or replaced it since. It returns nil, a *Distrust, or ErrUnavailable.
func (s *Stream) Check(ctx context.Context) error {
	info, err := s.info(ctx)
	if err != nil {
		return fmt.Errorf("check log: %w", err)
	}
	if !info.Created.Equal(s.at.Created) {
		return &Distrust{Reason: "stream " + wire.LogStream + " was replaced by another one"}
	}
	return check(info, s.cfg)
}

// questions is how often a question that changes nothing is asked while no answer comes.
// A machine that stood still misses an answer though its server is there.
const questions = 3

func (s *Stream) info(ctx context.Context) (*jetstream.StreamInfo, error) {
	// A new handle each time and not s.stream.Info: that one writes a cache without a lock.
	stream, err := find(ctx, s.js, s.cfg)
	if err != nil {
		return nil, infoError(s.cfg.stream(), err)
	}
	return stream.CachedInfo(), nil
}

// find asks for the stream. In a cluster one answer does not prove that there is none: one
// that is starting knows its streams only after a while. So it looks several times.
func find(ctx context.Context, js jetstream.JetStream, cfg Config) (stream jetstream.Stream, err error) {
	for n := 1; ; n++ {
		for range questions {
			within, cancel := context.WithTimeout(ctx, cfg.AckWait)
			stream, err = js.Stream(within, cfg.stream())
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

func infoError(name string, err error) error {
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return &Distrust{Reason: "stream " + name + " is missing"}
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// unanswered turns "nobody serves this" into a Distrust when the stream is gone.
func (s *Stream) unanswered(ctx context.Context, cause error) error {
	var d *Distrust
	if _, err := s.info(ctx); errors.As(err, &d) {
		return d
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, cause)
}
