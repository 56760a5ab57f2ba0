package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A streamReader reads messages for the indexes. It has its own limit on concurrent calls, so that
// queries cannot delay the workers.
type streamReader struct {
	js    jetstream.JetStream
	calls chan struct{}
}

// get reads a message from the stream's leader. It returns nil if there is no such message.
func (r *streamReader) get(ctx context.Context, stream string, request beside.Request) (*jetstream.RawStreamMsg, error) {
	select {
	case r.calls <- struct{}{}:
		defer func() { <-r.calls }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	m, err := r.read(ctx, stream, request)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	return m, err
}

// read gives a request the time at which its producer published it, even after a repair.
func (r *streamReader) read(ctx context.Context, stream string, request beside.Request) (*jetstream.RawStreamMsg, error) {
	if stream != wire.RequestStream {
		return beside.AtLeader(ctx, r.js, stream, request)
	}
	m, err := repair.Get(ctx, r.js, request)
	if err != nil {
		return nil, err
	}
	return &m.RawStreamMsg, nil
}

const (
	batchMessages = 256
	batchTimeout  = time.Second
)

// getBatch reads consecutive messages with one direct get, and returns those that arrive. The reply
// may come from a lagging replica, so a short result proves nothing.
func (r *streamReader) getBatch(ctx context.Context, stream string, from uint64) (batch []*jetstream.RawStreamMsg) {
	conn := r.js.Conn()
	sub, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return nil
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	request := fmt.Appendf(nil, `{"seq":%d,"batch":%d}`, from, batchMessages)
	if conn.PublishRequest(beside.APIPrefix(r.js.Options())+"DIRECT.GET."+stream, sub.Subject, request) != nil {
		return nil
	}
	for last := from - 1; ; {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return batch
		}
		// The batch ends with a status message, which has no sequence number. Each message names its
		// predecessor in the batch, which reveals a message that was lost on the way.
		seq, _ := strconv.ParseUint(m.Header.Get(jetstream.SequenceHeader), 10, 64)
		previous, _ := strconv.ParseUint(m.Header.Get(jetstream.LastSequenceHeader), 10, 64)
		if seq <= last || previous != last && (previous != 0 || len(batch) > 0) {
			return batch
		}
		batch = append(batch, &jetstream.RawStreamMsg{Subject: m.Header.Get(jetstream.SubjectHeader), Sequence: seq, Data: m.Data})
		last = seq
	}
}

// A tail passes each message on a subject to an index once, in order.
type tail struct {
	*streamReader
	stream, subject string
	// isBatched is set if the subject covers the whole stream, which allows direct gets, and the index
	// needs neither headers nor timestamps.
	isBatched bool
	add       func(*jetstream.RawStreamMsg)

	turn    chan struct{} // held while messages are added
	last    atomic.Uint64 // sequence number of the last message that was added
	rewinds atomic.Uint64
}

// rewind starts again from the first message. It calls reset while no message is being added.
func (t *tail) rewind(ctx context.Context, reset func()) error {
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t.last.Store(0)
	t.rewinds.Add(1)
	reset()
	return nil
}

// catchUp returns once every message that was stored before the call, and is still there, has been
// added. If there is no new message, it costs one read, and callers do not wait for each other.
func (t *tail) catchUp(ctx context.Context) error {
	next := func() (*jetstream.RawStreamMsg, error) {
		return t.get(ctx, t.stream, beside.Request{Seq: t.last.Load() + 1, NextFor: t.subject})
	}
	rewinds := t.rewinds.Load()
	m, err := next()
	if m == nil {
		return err
	}
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if t.rewinds.Load() != rewinds {
		m, err = next()
		if m == nil {
			return err
		}
	}
	if !t.isBatched {
		return t.scanFrom(ctx, m)
	}
	for isBatched := true; m != nil; m, err = next() {
		if m.Sequence <= t.last.Load() { // another caller has added it
			continue
		}
		batch := []*jetstream.RawStreamMsg{m}
		if isBatched {
			batch = append(batch, t.getBatch(ctx, t.stream, m.Sequence+1)...)
			isBatched = len(batch) > 1
		}
		for _, m := range batch {
			t.addNext(m)
		}
	}
	return err
}

func (t *tail) addNext(m *jetstream.RawStreamMsg) {
	t.add(m)
	t.last.Store(m.Sequence)
}

// scanFrom adds a message, unless another caller has, and all later ones.
func (t *tail) scanFrom(ctx context.Context, first *jetstream.RawStreamMsg) error {
	if first.Sequence > t.last.Load() {
		t.addNext(first)
	}
	return scan(t.last.Load(), func(from uint64) (*repair.Request, error) {
		m, err := t.get(ctx, t.stream, beside.Request{Seq: from, NextFor: t.subject})
		if m == nil {
			return nil, cmp.Or[error](err, jetstream.ErrMsgNotFound)
		}
		return &repair.Request{RawStreamMsg: *m}, nil
	}, func(m *repair.Request) { t.addNext(&m.RawStreamMsg) })
}
