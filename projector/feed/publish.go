package feed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// publishWindow is the maximum number of unacknowledged messages.
const publishWindow = 256

// A publisher publishes messages in windows of up to [publishWindow] messages. The first message in
// a window carries the sequence number that the server must check before storing it.
//
// On an unreplicated stream, each subsequent message carries the ID of the message that must
// precede it, so a single acknowledgement of the last message confirms the whole window. That does
// not work on a replicated stream, because replicas can disagree about the last message ID during a
// restart. There, every message carries an expected sequence number and is acknowledged
// individually.
type publisher struct {
	f       *Feed
	offset  uint64 // of the stream
	ackEach bool   // whether to request an acknowledgement for every message
	inbox   string
	acks    chan *nats.Msg
	sub     *nats.Subscription
	down    chan nats.Status

	frames io.WriteCloser // if nil, messages go through the client library
	buffer []byte         // frames not yet written

	builder     *messageBuilder
	prevID      string // ID of the previous message in this window
	inFlight    int    // number of messages in this window
	pendingAcks int    // number of outstanding acknowledgements
}

func (f *Feed) newPublisher(stream jetstream.Stream) (*publisher, error) {
	p := &publisher{f: f, ackEach: stream.CachedInfo().Config.Replicas > 1, inbox: f.nc.NewInbox(), acks: make(chan *nats.Msg, 2*publishWindow),
		offset: OffsetOf(stream.CachedInfo()), builder: newMessageBuilder()}
	if err := p.open(); err != nil {
		p.close()
		return nil, fmt.Errorf("feed: %w", err)
	}
	return p, nil
}

func (p *publisher) open() (err error) {
	p.down = p.f.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	if p.sub, err = p.f.nc.ChanSubscribe(p.inbox, p.acks); err != nil || p.f.cfg.Frames == nil {
		return err
	}
	// Flush first, because frames use a separate connection and could reach the server before the
	// subscription does.
	if err = p.f.nc.Flush(); err != nil {
		return err
	}
	frames, err := p.f.cfg.Frames()
	if err == nil {
		p.frames = frames
	}
	return err
}

func (p *publisher) close() {
	p.f.nc.RemoveStatusListener(p.down)
	if p.sub != nil {
		_ = p.sub.Unsubscribe() // fails only on a closed connection
	}
	if p.frames != nil {
		_ = p.frames.Close()
	}
}

// publishEvent publishes event i of entry e as the feed message with the given sequence number,
// which must directly follow the previous message's. If `last` is true or the window is full,
// publishEvent blocks until the server has stored all outstanding messages.
func (p *publisher) publishEvent(ctx context.Context, e *events.Stored, i int, number uint64, last bool) error {
	p.builder.setEvent(e, i)
	p.builder.lastSeq[0], p.builder.lastID[0] = "", p.prevID
	if p.inFlight == 0 || p.ackEach {
		p.builder.lastSeq[0], p.builder.lastID[0] = strconv.FormatUint(number-1, 10), ""
	}
	p.builder.trace[0] = p.f.cfg.Traces.lookupTraceparent(&e.Events[i])
	p.inFlight++
	last = last || p.inFlight == publishWindow
	if last || p.ackEach {
		p.builder.msg.Reply = p.inbox
		p.pendingAcks++
	}
	if err := p.send(last); err != nil {
		return fmt.Errorf("feed: event %d: %w", number, err)
	}
	p.prevID = string(e.Events[i].ID)
	if !last {
		return nil
	}
	return p.awaitAcks(ctx, number)
}

// flushBytes is the buffer size at which pending frames are written to the connection. It is chosen
// to match the size of the server's read buffer.
const flushBytes = 60 << 10

// send sends the builder's message. Frames are buffered until `last` is true or the buffer is full.
func (p *publisher) send(last bool) error {
	if p.frames == nil {
		return p.f.nc.PublishMsg(p.builder.toNATSMsg())
	}
	p.buffer = p.builder.appendFrame(p.buffer)
	if !last && len(p.buffer) < flushBytes {
		return nil
	}
	_, err := p.frames.Write(p.buffer)
	p.buffer = p.buffer[:0]
	return err
}

// awaitAcks waits until the server has acknowledged every message up to the given sequence number.
func (p *publisher) awaitAcks(ctx context.Context, last uint64) error {
	first := last - uint64(p.pendingAcks) + 1
	ctx, cancel := context.WithTimeoutCause(ctx, p.f.cfg.Wait, errors.New("timed out waiting for an acknowledgement from stream "+wire.FeedStream))
	defer cancel()
	for ; p.pendingAcks > 0; p.pendingAcks-- {
		select {
		case m := <-p.acks:
			if err := checkAck(m, first, last); err != nil {
				return err
			}
		case <-p.down:
			return errResync
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	p.inFlight = 0
	return nil
}

// A publishAck is the server's reply to a published message.
type publishAck struct {
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
	Error  struct {
		Code        int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error,omitzero"`
}

var ackCodec = events.NewCodec[publishAck]()

// checkAck verifies that an acknowledgement is for a message in the given range.
func checkAck(m *nats.Msg, first, last uint64) error {
	if m.Header.Get("Status") == "503" {
		return errResync // the stream is gone
	}
	var ack publishAck
	if err := ackCodec.Read(m.Data, &ack); err != nil {
		return errors.New("feed: malformed acknowledgement")
	}
	const wrongID, wrongSequence, wrongSequenceToo = 10070, 10071, 10164
	switch code := ack.Error.Code; {
	case code == wrongID, code == wrongSequence, code == wrongSequenceToo:
		return errResync
	case code != 0:
		return fmt.Errorf("feed: %s (%d)", ack.Error.Description, code)
	case ack.Stream != wire.FeedStream:
		return fmt.Errorf("feed: stream %s stored a message meant for EFFECT_FEED; remove the feed's subjects from that stream", ack.Stream)
	case ack.Seq < first || ack.Seq > last:
		return errResync
	}
	return nil
}
