package repair

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// originHeader has a copied request's first sequence number, its time in nanoseconds, and its subject.
const originHeader = "Effectd-Origin"

// ErrUnderway means that the queue's stream may lack requests, because it is being replaced.
var ErrUnderway = errors.New("the stream " + wire.RequestStream + " is being repaired")

// A Request is a message in the queue. Its Time is when the producer published it.
type Request struct {
	jetstream.RawStreamMsg
	// AckedSeq is the sequence number that the producer was told. After a repair, it differs from Sequence.
	AckedSeq uint64
}

// Get reads a request from the queue's leader, like [beside.AtLeader].
func Get(ctx context.Context, js jetstream.JetStream, which beside.Request) (*Request, error) {
	m, err := beside.AtLeader(ctx, js, wire.RequestStream, which)
	if err != nil {
		return nil, err
	}
	if m.Header.Get(originHeader) == "" {
		return &Request{*m, m.Sequence}, nil
	}
	queue, err := lookUp(ctx, js, wire.RequestStream)
	if err != nil {
		return nil, err
	}
	if queue == nil || m.Sequence < queue.Config.FirstSeq {
		return nil, ErrUnderway
	}
	return newRequest(m, queue)
}

// CheckWhole returns [ErrUnderway] if a repair has saved requests that may not be in the queue yet.
func CheckWhole(ctx context.Context, js jetstream.JetStream) error {
	if js.Conn().ConnectedClusterName() == "" {
		return nil
	}
	queue, err := lookUp(ctx, js, wire.RequestStream)
	switch {
	case err != nil:
		return err
	case queue == nil:
		if saved, err := lookUp(ctx, js, savedStream); saved == nil {
			return err
		}
		return ErrUnderway
	case phaseOf(queue) == phaseRefill:
		return ErrUnderway
	}
	return nil
}

// newRequest trusts a message's origin only if a repair has published the message (invariant R5).
func newRequest(m *jetstream.RawStreamMsg, queue *jetstream.StreamInfo) (*Request, error) {
	if through, _ := strconv.ParseUint(queue.Config.Metadata[requeuedKey], 10, 64); m.Sequence > through {
		return &Request{*m, m.Sequence}, nil
	}
	return parseCopy(m)
}

func parseCopy(m *jetstream.RawStreamMsg) (*Request, error) {
	r, nanoseconds := &Request{RawStreamMsg: *m}, int64(0)
	if _, err := fmt.Sscan(m.Header.Get(originHeader), &r.AckedSeq, &nanoseconds, &r.Subject); err != nil {
		return nil, fmt.Errorf("read the header %s of message %d: %w", originHeader, m.Sequence, err)
	}
	r.Time = time.Unix(0, nanoseconds).UTC()
	return r, nil
}

// copyTo returns a copy of the request that can be stored only at the sequence number seq. It omits the
// producer's other headers, which the server would act on again.
func (r *Request) copyTo(subject string, seq uint64) *nats.Msg {
	h := r.traceContext()
	h.Set(originHeader, fmt.Sprintf("%d %d %s", r.AckedSeq, r.Time.UnixNano(), r.Subject))
	h.Set(jetstream.ExpectedLastSeqHeader, strconv.FormatUint(seq-1, 10))
	return &nats.Msg{Subject: subject, Header: h, Data: r.Data}
}

func (r *Request) refillSubject() string {
	return refillPrefix + strings.TrimPrefix(r.Subject, wire.RequestPrefix)
}

// traceContext returns the valid part of the request's trace context, which is short.
func (r *Request) traceContext() nats.Header {
	h := nats.Header{}
	if parent := tracecontext.Value(r.Header, tracecontext.Header); tracecontext.Valid(parent) {
		h.Set(tracecontext.Header, parent)
	}
	if state := tracecontext.StateOf(tracecontext.Extract(context.Background(), r.Header)); state != "" {
		h.Set(tracecontext.StateHeader, state)
	}
	return h
}
