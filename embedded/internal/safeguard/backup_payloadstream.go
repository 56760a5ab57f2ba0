package safeguard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

var errPayloadsUnread = errors.New("cannot read the stream " + wire.PayloadStream)

// wrapPayloadReadError names the stream in an error.
func wrapPayloadReadError(err error) error { return fmt.Errorf("%w: %w", errPayloadsUnread, err) }

// payloadStream implements [backupstore.PayloadStream]. It reads from the stream's leader.
type payloadStream struct{ js jetstream.JetStream }

func (p payloadStream) PayloadState(ctx context.Context) (*backupstore.StreamState, error) {
	stream, err := p.js.Stream(ctx, wire.PayloadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, wrapPayloadReadError(err)
	}
	created, state := events.InstantOf(stream.CachedInfo().Created), stream.CachedInfo().State
	s := &backupstore.StreamState{Created: created, Since: created, Count: state.Msgs, Deleted: uint64(state.NumDeleted),
		First: state.FirstSeq, Last: state.LastSeq, Reconnects: p.js.Conn().Stats().Reconnects}
	if state.Msgs > 0 {
		s.Since = min(created, events.InstantOf(state.FirstTime))
	}
	ctx, cancel := context.WithTimeout(ctx, expiryTimeout)
	defer cancel()
	s.ExpiredUpTo, _ = sealed.ExpiredUpTo(ctx, p.js) // the backup keeps its earlier record
	return s, nil
}

// expiryTimeout limits how long the stream that records the expiry can delay an update.
const expiryTimeout = time.Second

func (p payloadStream) NextPayload(ctx context.Context, seq uint64) (*archive.Message, error) {
	return p.get(ctx, beside.Request{Seq: seq, NextFor: ">"})
}

func (p payloadStream) FindPayload(ctx context.Context, subject string) (*archive.Message, error) {
	return p.get(ctx, beside.Request{LastFor: subject})
}

func (p payloadStream) get(ctx context.Context, r beside.Request) (*archive.Message, error) {
	m, err := beside.AtLeader(ctx, p.js, wire.PayloadStream, r)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, wrapPayloadReadError(err)
	}
	return &archive.Message{Seq: m.Sequence, Time: events.InstantOf(m.Time), Subject: m.Subject, Header: m.Header, Data: m.Data}, nil
}

func (p payloadStream) DeletedPayloads(ctx context.Context) ([]uint64, error) {
	stream, err := p.js.Stream(ctx, wire.PayloadStream)
	if err != nil {
		return nil, wrapPayloadReadError(err)
	}
	info, err := stream.Info(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return nil, wrapPayloadReadError(err)
	}
	return info.State.Deleted, nil
}
