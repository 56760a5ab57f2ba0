package natscall

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

// A Conn is a connection for one call, opened in advance.
type Conn struct{ session *session }

// Connect opens the connection for a call to the subject, and fails if no executor is subscribed to it.
// No executor receives anything (invariant N8). The caller must close the connection.
func Connect(ctx context.Context, subject string, opts Options) (*Conn, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	l := &socket{}
	defer context.AfterFunc(ctx, l.abort)()
	s, err := openSession(ctx, l, opts)
	if err != nil {
		return nil, err
	}
	if err := s.findExecutor(ctx, subject); err != nil {
		s.close()
		return nil, err
	}
	return &Conn{s}, nil
}

// Close drops the connection. c may be nil.
func (c *Conn) Close() {
	if c != nil {
		c.session.close()
	}
}

// findExecutor publishes a trace-only message, which the server routes without delivering it. If there
// is no subscriber, the server says so before it answers the flush.
func (s *session) findExecutor(ctx context.Context, subject string) error {
	if !canTrace(s.nc.ConnectedServerVersion()) {
		return nil
	}
	// The call's own inbox must never receive a "no responders" that is about another message.
	replies, err := s.nc.SubscribeSync(newInbox(s.nc))
	if err != nil {
		return err
	}
	header := nats.Header{"Nats-Trace-Only": {"true"}, "Nats-Trace-Dest": {subject + ".trace"}}
	if err := s.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: replies.Subject, Header: header}); err != nil {
		return err
	}
	if err := s.flush(ctx); err != nil {
		return err
	}
	if _, err := replies.NextMsg(0); errors.Is(err, nats.ErrNoResponders) {
		return errNoExecutor
	}
	return nil
}

// canTrace reports whether a server knows trace-only messages. An older one would deliver them.
func canTrace(version string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	if major == 2 {
		return minor >= 11
	}
	return major > 2
}

// FoundNoExecutor reports whether the server dropped the request, because nobody was subscribed.
func (a Answer) FoundNoExecutor() bool { return a.Sent == NotSent && a.Detail == errNoExecutor.Error() }
