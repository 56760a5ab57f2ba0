package eventlog

import (
	"cmp"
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

	// NATS gives each direct get to a random replica, and keeps choosing a frozen server until its route
	// times out. An unanswered request is therefore sent up to this many times within one AckWait.
	maxReplicaRequests = 8
)

var errGetTimeout = errors.New("direct get: timed out")

// fetch reads a batch of messages with a direct get, starting at the given sequence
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
	maxRequests := 1
	if s.initial.Replicas > 1 {
		maxRequests = maxReplicaRequests
	}
	get := &directGet{stream: s, replies: make(chan *nats.Msg, maxRequests*(limit+1)),
		request: fmt.Appendf(nil, `{"seq":%d,"batch":%d,"max_bytes":%d}`, from, limit, maxFetchBytes)}
	defer get.close()
	down := s.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer s.nc.RemoveStatusListener(down)
	if err := get.send(); err != nil {
		return nil, err
	}
	var msgs []message
	var first *nats.Subscription // of the request that was answered first
	patience := s.cfg.AckWait / time.Duration(maxRequests)
	timer := time.NewTimer(patience)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-down:
			return nil, s.wrapConnectionError(nats.ErrDisconnected)
		case <-timer.C:
			if first != nil || len(get.inboxes) == maxRequests {
				return nil, s.wrapConnectionError(errGetTimeout)
			}
			if err := get.send(); err != nil {
				return nil, err
			}
			timer.Reset(patience)
		case reply := <-get.replies:
			first = cmp.Or(first, reply.Sub)
			if reply.Sub != first {
				continue
			}
			more, err := s.handleDirectGetReply(ctx, &msgs, reply)
			if err != nil || !more {
				return msgs, err
			}
			timer.Reset(s.cfg.AckWait)
		}
	}
}

// A directGet is a request that may be sent several times. Each copy has its own inbox, so that the
// batches of two replicas are never mixed.
type directGet struct {
	stream  *Stream
	request []byte
	replies chan *nats.Msg
	inboxes []*nats.Subscription
}

func (g *directGet) send() error {
	s := g.stream
	inbox, err := s.nc.ChanSubscribe(s.nc.NewInbox(), g.replies)
	if err != nil {
		return s.wrapConnectionError(err)
	}
	g.inboxes = append(g.inboxes, inbox)
	if err := s.nc.PublishRequest(s.api+"DIRECT.GET."+s.cfg.streamName(), inbox.Subject, g.request); err != nil {
		return s.wrapConnectionError(err)
	}
	return nil
}

func (g *directGet) close() {
	for _, inbox := range g.inboxes {
		_ = inbox.Unsubscribe() // fails only on a closed connection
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
