package heads

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// MaxBytes is the stream's size limit, which is enough for more than 30,000 heads. When the limit
// is reached, the oldest heads are dropped.
const MaxBytes = 16 << 20

const (
	apiTimeout = 5 * time.Second
)

// StreamConfig returns the configuration for the signed heads stream.
func StreamConfig(replicas int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: wire.HeadStream, Description: "Signed heads of the log, for auditors.", Subjects: []string{wire.HeadSubject},
		Storage: jetstream.FileStorage, Replicas: max(replicas, 1), Retention: jetstream.LimitsPolicy, Discard: jetstream.DiscardOld,
		MaxBytes: MaxBytes, DenyDelete: true, DenyPurge: true, AllowDirect: true,
	}
}

// A Stream publishes heads. It is not safe for concurrent use.
type Stream struct {
	js       jetstream.JetStream
	replicas int
	known    bool   // whether `seq` and `newest` are up to date
	seq      uint64 // sequence number of the last message
	newest   string
}

// NewStream returns a Stream. It does not contact the server.
func NewStream(js jetstream.JetStream, replicas int) *Stream {
	return &Stream{js: js, replicas: replicas}
}

// Newest returns the last head in the stream, creating the stream first if it does not exist
// (invariant J3).
func (s *Stream) Newest(ctx context.Context) (string, error) {
	if s.known {
		return s.newest, nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	stream, err := Make(ctx, s.js, s.replicas)
	if err != nil {
		return "", err
	}
	s.seq, s.newest = stream.CachedInfo().State.LastSeq, ""
	newest, err := Newest(ctx, s.js)
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		return "", err
	}
	s.known, s.newest = true, newest
	return newest, nil
}

// Make opens the stream, creating it if necessary. Recreating the stream is safe because heads can
// be signed again.
func Make(ctx context.Context, js jetstream.JetStream, replicas int) (jetstream.Stream, error) {
	stream, err := js.Stream(ctx, wire.HeadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = js.CreateStream(ctx, StreamConfig(replicas))
	}
	if err != nil {
		return nil, fmt.Errorf("stream %s: %w", wire.HeadStream, err)
	}
	return stream, nil
}

// Newest returns the last head in the stream, or [jetstream.ErrMsgNotFound] if there is none.
func Newest(ctx context.Context, js jetstream.JetStream) (string, error) {
	m, err := beside.AtLeader(ctx, js, wire.HeadStream, beside.Request{LastFor: wire.HeadSubject})
	if err != nil {
		return "", fmt.Errorf("read the newest head: %w", err)
	}
	return string(m.Data), nil
}

// Publish appends a head to the stream, directly after the head that [Stream.Newest] last returned.
// If Publish returns an error, the head may or may not have been stored, so the caller must call
// Newest again.
func (s *Stream) Publish(ctx context.Context, note string) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	ack, err := s.js.PublishMsg(ctx, &nats.Msg{Subject: wire.HeadSubject, Data: []byte(note)}, jetstream.WithExpectLastSequence(s.seq))
	if err != nil {
		s.known = false
		return fmt.Errorf("publish head: %w", err)
	}
	s.seq, s.newest = ack.Sequence, note
	return nil
}

// Read parses a signed head without verifying the signature. Use Read only for heads from trusted
// storage, where a head may have been signed with a previous key.
func Read(note string) (checkpoint.Head, error) {
	if at := strings.LastIndex(note, "\n\n"); at >= 0 {
		note = note[:at+1] // the signatures follow the last empty line
	}
	return checkpoint.ParseText(note)
}
