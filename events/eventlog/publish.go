package eventlog

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// publishResult classifies the outcome of one publish attempt.
type publishResult int

const (
	publishUnknown publishResult = iota // the attempt's outcome is unknown
	publishStored                       // the entry is durably stored at its sequence number
	// publishRejected means that the attempt stored nothing, and that an immediate retry would fail
	// too.
	publishRejected
	publishNotSent // the attempt did not reach a stream
	// publishWrongSequence means that this attempt stored nothing, but that an earlier attempt may
	// have stored the entry.
	publishWrongSequence
	// publishMisplaced means that the acknowledgement is for the wrong stream or sequence.
	publishMisplaced
)

// publish publishes the entry once and waits for the acknowledgement.
func (s *Stream) publish(ctx context.Context, e events.Stored) (publishResult, error) {
	reply, err := s.request(ctx, &nats.Msg{
		Subject: wire.LogSubject,
		Header: nats.Header{
			nats.MsgIdHdr:           {string(e.Events[0].ID)},
			nats.ExpectedLastSeqHdr: {strconv.FormatUint(e.Seq-1, 10)},
		},
		Data: e.Body,
	})
	if err != nil {
		return s.classifyPublishError(err)
	}
	return parseAck(reply.Data, e.Seq)
}

// ackInbox receives publish acknowledgements. A single subscription is enough, because only one
// append is in flight at a time.
type ackInbox struct {
	inbox   string
	lastID  uint64
	replies chan *nats.Msg
	down    chan nats.Status
}

func (s *Stream) subscribeToAcks() error {
	if s.acks != nil {
		return nil
	}
	a := &ackInbox{inbox: s.nc.NewInbox() + ".", replies: make(chan *nats.Msg, 64)}
	if _, err := s.nc.ChanSubscribe(a.inbox+"*", a.replies); err != nil {
		return fmt.Errorf("%w: %w", errNotSent, err)
	}
	a.down = s.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	s.acks = a
	return nil
}

var (
	errNotSent = errors.New("not sent")
	errNoAck   = errors.New("timed out waiting for the acknowledgement")
)

// request is like [nats.Conn.RequestMsg], but it fails as soon as the connection is lost, and it
// avoids the cost of setting up each request separately.
func (s *Stream) request(ctx context.Context, msg *nats.Msg) (*nats.Msg, error) {
	if err := s.subscribeToAcks(); err != nil {
		return nil, err
	}
	drainStatusChanges(s.acks.down)
	s.acks.lastID++
	msg.Reply = s.acks.inbox + strconv.FormatUint(s.acks.lastID, 10)
	if err := s.nc.PublishMsg(msg); err != nil {
		return nil, err
	}
	timer := time.NewTimer(s.cfg.AckWait)
	defer timer.Stop()
	for {
		select {
		case reply := <-s.acks.replies:
			switch {
			case reply.Subject != msg.Reply: // late reply to an abandoned attempt
			case reply.Header.Get("Status") == "503":
				return nil, nats.ErrNoResponders
			default:
				return reply, nil
			}
		case <-s.acks.down:
			return nil, nats.ErrDisconnected
		case <-timer.C:
			return nil, errNoAck
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func drainStatusChanges(changes chan nats.Status) {
	for {
		select {
		case <-changes:
		default:
			return
		}
	}
}

func (s *Stream) classifyPublishError(err error) (publishResult, error) {
	switch {
	case errors.Is(err, nats.ErrMaxPayload):
		return publishRejected, fmt.Errorf("%w: %w: the limit is %d bytes", ErrUnavailable, ErrTooLarge, s.nc.MaxPayload())
	case errors.Is(err, nats.ErrHeadersNotSupported):
		return publishRejected, fmt.Errorf("%w: %w", ErrUnavailable, err)
	case errors.Is(err, errNotSent), errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrConnectionDraining),
		errors.Is(err, nats.ErrConnectionClosed), errors.Is(err, nats.ErrNoResponders):
		return publishNotSent, err
	}
	// If the client lacks permission to publish, the server does not reply. It only reports an
	// asynchronous error on the connection.
	if last := s.nc.LastError(); errors.Is(last, nats.ErrPermissionViolation) {
		err = fmt.Errorf("%w (%w)", err, last)
	}
	return publishUnknown, err
}

// These JetStream error codes can indicate that a publish attempt definitely did not store the
// entry.
const (
	codeAccountLimit          = 10002
	codeInsufficientResources = 10023
	codeMemoryExceeded        = 10028
	codeStorageExceeded       = 10047
	codeMessageTooLarge       = 10054
	codeWrongSequence         = 10071
	codeStoreFailed           = 10077
	codeHeaderTooLarge        = 10097
	codeSealed                = 10109
	codeWrongSequenceConstant = 10164
)

// A publishAck is the server's reply to a published entry.
type publishAck struct {
	Stream    string `json:"stream"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate,omitzero"`
	Error     struct {
		Code        int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error,omitzero"`
}

var ackCodec = events.NewCodec[publishAck]()

// parseAck classifies the acknowledgement for an entry published at seq.
func parseAck(body []byte, seq uint64) (publishResult, error) {
	var ack publishAck
	if err := ackCodec.Read(body, &ack); err != nil {
		return publishUnknown, errors.New("malformed acknowledgement")
	}
	if ack.Error.Code == 0 {
		return classifyAck(ack.Stream, ack.Seq, ack.Duplicate, seq)
	}
	err := fmt.Errorf("%s (%d)", ack.Error.Description, ack.Error.Code)
	switch ack.Error.Code {
	case codeWrongSequence, codeWrongSequenceConstant:
		return publishWrongSequence, err
	case codeAccountLimit, codeInsufficientResources, codeMemoryExceeded, codeStorageExceeded:
		return publishRejected, fmt.Errorf("%w: %w", ErrFull, err)
	case codeMessageTooLarge, codeHeaderTooLarge, codeSealed:
		return publishRejected, fmt.Errorf("%w: %w", ErrUnavailable, err)
	case codeStoreFailed:
		switch ack.Error.Description {
		case "maximum bytes exceeded", "maximum messages exceeded", "maximum messages per subject exceeded":
			return publishRejected, fmt.Errorf("%w: %w", ErrFull, err)
		}
	}
	return publishUnknown, err
}

func classifyAck(stream string, at uint64, duplicate bool, seq uint64) (publishResult, error) {
	switch {
	case stream != wire.LogStream:
		return publishMisplaced, &Distrust{Reason: "messages on subject " + wire.LogSubject + " are being stored by another stream"}
	case duplicate && at == seq:
		return publishUnknown, errors.New("the server reported that the entry is a duplicate")
	case duplicate:
		return publishRejected, fmt.Errorf("%w: the entry's first event is already in the log at sequence %d", ErrUnavailable, at)
	case at != seq:
		return publishMisplaced, distrustf(seq, "the server stored the entry at the wrong sequence number (%d)", at)
	}
	return publishStored, nil
}
