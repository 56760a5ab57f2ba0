package eventlog

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

const (
	maxFetchMessages = 512
	maxFetchBytes    = 2 << 20 // enough for more than two entries of the maximum size
)

var errGetTimeout = errors.New("direct get: timed out")

// fetch reads a batch of messages with a single direct get request, starting at the given sequence
// number. The server silently skips messages that it cannot read, so the caller must check the
// sequence numbers.
//
// A short or empty result does not prove that the log ends there or has a gap, because the reply is
// limited to maxFetchBytes and may come from a lagging replica or mirror.
//
// fetch makes a batch request even when it needs only one message, because other direct get
// requests can return messages that have not been committed.
func (s *Stream) fetch(ctx context.Context, from uint64, limit int) ([]message, error) {
	limit = min(limit, maxFetchMessages)
	replies := make(chan *nats.Msg, limit+1)
	inbox := s.nc.NewInbox()
	sub, err := s.nc.ChanSubscribe(inbox, replies)
	if err != nil {
		return nil, s.wrapConnectionError(err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	down := s.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer s.nc.RemoveStatusListener(down)
	request := fmt.Appendf(nil, `{"seq":%d,"batch":%d,"max_bytes":%d}`, from, limit, maxFetchBytes)
	if err := s.nc.PublishRequest(s.api+"DIRECT.GET."+s.cfg.streamName(), inbox, request); err != nil {
		return nil, s.wrapConnectionError(err)
	}
	var msgs []message
	timer := time.NewTimer(s.cfg.AckWait)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-down:
			return nil, s.wrapConnectionError(nats.ErrDisconnected)
		case <-timer.C:
			return nil, s.wrapConnectionError(errGetTimeout)
		case reply := <-replies:
			more, err := s.handleDirectGetReply(ctx, &msgs, reply)
			if err != nil || !more {
				return msgs, err
			}
			timer.Reset(s.cfg.AckWait)
		}
	}
}

// handleDirectGetReply handles one reply to a direct get and reports whether more replies follow.
func (s *Stream) handleDirectGetReply(ctx context.Context, msgs *[]message, reply *nats.Msg) (bool, error) {
	switch status := reply.Header.Get("Status"); status {
	case "":
	case "204", "404": // end of batch, or no message at or after the requested sequence
		return false, nil
	case "503": // no responders
		return false, s.diagnoseNoReply(ctx, errors.New("direct get: no responders"))
	default:
		return false, fmt.Errorf("%w: direct get: status %s", ErrUnavailable, status)
	}
	seq, err := strconv.ParseUint(reply.Header.Get("Nats-Sequence"), 10, 64)
	if err != nil {
		return false, fmt.Errorf("%w: direct get: the reply has a malformed sequence number", ErrUnavailable)
	}
	if reply.Header.Get("Nats-Subject") != wire.LogSubject {
		return false, distrustf(seq, "the entry is stored under the wrong subject")
	}
	*msgs = append(*msgs, message{seq, reply.Data})
	return true, nil
}

func (s *Stream) wrapConnectionError(err error) error {
	if s.nc.IsClosed() {
		return ErrClosed
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}
