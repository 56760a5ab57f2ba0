package bench

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A streamPublisher publishes messages to the log's JetStream stream, one at a time. It is not safe
// for concurrent use.
type streamPublisher struct {
	js      jetstream.JetStream
	nc      *nats.Conn
	inbox   string
	replies chan *nats.Msg
	seq     uint64
}

// openStream creates a stream with the same configuration as a ledger's log.
func openStream(ctx context.Context, nc *nats.Conn) (*streamPublisher, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	if _, err := js.CreateStream(ctx, eventlog.Config{MaxBytes: 64 << 30}.StreamConfig()); err != nil {
		return nil, fmt.Errorf("create the stream: %w", err)
	}
	s := &streamPublisher{js: js, nc: nc, inbox: nc.NewInbox(), replies: make(chan *nats.Msg, 1)}
	_, err = nc.ChanSubscribe(s.inbox, s.replies)
	return s, err
}

// ackTimeout is the maximum time to wait for the server to acknowledge a published message.
const ackTimeout = 30 * time.Second

// append publishes the next message and waits until it is durable.
func (s *streamPublisher) append(ctx context.Context, body []byte) error {
	err := s.nc.PublishMsg(&nats.Msg{Subject: wire.LogSubject, Reply: s.inbox, Data: body, Header: nats.Header{
		nats.MsgIdHdr:           {ulid.Make().String()},
		nats.ExpectedLastSeqHdr: {strconv.FormatUint(s.seq, 10)},
	}})
	if err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	timer := time.NewTimer(ackTimeout)
	defer timer.Stop()
	select {
	case m := <-s.replies:
		var ack struct {
			Seq   uint64 `json:"seq"`
			Error struct {
				Description string `json:"description"`
			} `json:"error"`
		}
		if err := json.Unmarshal(m.Data, &ack); err != nil || ack.Seq != s.seq+1 {
			return fmt.Errorf("publish message %d: unexpected acknowledgement with sequence number %d: %s", s.seq+1, ack.Seq, ack.Error.Description)
		}
		s.seq = ack.Seq
		return nil
	case <-timer.C:
		return errors.New("publish: timed out waiting for the acknowledgement")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
