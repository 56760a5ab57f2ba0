package natscall

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

var (
	errDeadline         = errors.New("the deadline passed before the request was published")
	errNoExecutor       = errors.New("no executor is serving this operation")
	errPermissionDenied = errors.New("the NATS server refused the request because of insufficient permissions")
)

// Do publishes the request at most once and returns an [Answer] that reports only what is known for
// certain about the result. It returns by the deadline, or soon after ctx is canceled. The package
// documentation lists its guarantees (invariants N1 to N7).
func Do(ctx context.Context, call Call, opts Options) Answer {
	return (*Conn)(nil).Do(ctx, call, opts)
}

// Do is like the function [Do], and closes c. It opens a new connection if c is nil or was lost.
func (c *Conn) Do(ctx context.Context, call Call, opts Options) Answer {
	defer c.Close()
	if err := opts.Validate(); err != nil {
		return newNotSentAnswer(err)
	}
	opts.MaxBody = cmp.Or(opts.MaxBody, DefaultMaxBody)
	if !opts.Now().Before(opts.Deadline) {
		return newNotSentAnswer(errDeadline)
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	if c != nil && c.session.nc.IsConnected() {
		defer context.AfterFunc(ctx, c.session.socket.abort)()
		return c.session.request(ctx, call, opts)
	}
	l := &socket{}
	defer context.AfterFunc(ctx, l.abort)()
	s, err := openSession(ctx, l, opts)
	if err != nil {
		return newNotSentAnswer(err)
	}
	defer s.close()
	return s.request(ctx, call, opts)
}

// A session is a NATS connection that has subscribed to a reply inbox and is ready to send a single
// request.
type session struct {
	socket  *socket
	nc      *nats.Conn
	replies *nats.Subscription
}

// openSession connects to the server and subscribes to a reply inbox. Doing this first means that
// most failures occur before the request is published, when it is still certain that nothing was
// sent.
func openSession(ctx context.Context, l *socket, opts Options) (*session, error) {
	// Disable the disconnect handler. Every call closes its own connection, so disconnects are not
	// worth logging.
	nc, err := opts.Connect(ctx, nats.NoReconnect(), l.install, nats.DisconnectErrHandler(nil),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		l.abort()
		return nil, fmt.Errorf("connect: %w", err)
	}
	s := &session{socket: l, nc: nc}
	if s.replies, err = nc.SubscribeSync(newInbox(nc)); err == nil {
		err = s.flush(ctx)
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("subscribe to the inbox: %w", err)
	}
	return s, nil
}

// flush waits until the server has processed everything that was written. It returns
// errPermissionDenied after a permission violation.
func (s *session) flush(ctx context.Context) error {
	if err := s.nc.FlushWithContext(ctx); err != nil {
		return err
	}
	if err := s.nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) {
		return errPermissionDenied
	}
	return nil
}

// close drops the connection without sending any more data. It aborts the socket first, because the
// NATS client would otherwise flush its buffer when it is closed.
func (s *session) close() {
	s.socket.abort()
	s.nc.Close()
}

// request publishes once and waits for the reply.
func (s *session) request(ctx context.Context, call Call, opts Options) Answer {
	before := s.socket.written.Load()
	if ctx.Err() != nil {
		return newNotSentAnswer(context.Cause(ctx))
	}
	left := opts.Deadline.Sub(opts.Now())
	if left <= 0 {
		return newNotSentAnswer(errDeadline)
	}
	s.socket.giveUpAfter(left)
	err := s.nc.PublishMsg(&nats.Msg{Subject: call.Subject, Reply: s.replies.Subject, Header: call.Header, Data: call.Body})
	if err == nil {
		err = s.flush(ctx)
	}
	if errors.Is(err, errPermissionDenied) {
		return newNotSentAnswer(err)
	}
	if err != nil {
		s.close() // stop all writes, so that the byte count is final
		if s.socket.written.Load() == before {
			return newNotSentAnswer(err)
		}
		return opts.Listener.watch(s.replies.Subject, call, opts).attachTo(newLostAnswer(ctx, err, 0, opts))
	}
	late := opts.Listener.watch(s.replies.Subject, call, opts)
	return late.attachTo(s.waitForReply(ctx, call.EffectID, opts))
}

// waitForReply reads the inbox until a reply for the effect arrives.
func (s *session) waitForReply(ctx context.Context, id events.EffectID, opts Options) Answer {
	var ignored Answer
	for foreign := 0; ; foreign++ {
		m, err := s.replies.NextMsgWithContext(ctx)
		if foreign == 0 && errors.Is(err, nats.ErrNoResponders) {
			return newNotSentAnswer(errNoExecutor)
		}
		if err != nil {
			a := newLostAnswer(ctx, err, foreign, opts)
			a.Headers, a.Body = ignored.Headers, ignored.Body
			return a
		}
		a, ok := readReply(m, id, opts.MaxBody)
		if ok {
			return a
		}
		ignored = a
	}
}

func newNotSentAnswer(err error) Answer {
	return Answer{Sent: NotSent, Reason: events.ReasonNotSent, Detail: sent.Detail(err.Error())}
}

// newLostAnswer returns the result for a request that may have been published but received no
// reply.
func newLostAnswer(ctx context.Context, err error, foreign int, opts Options) Answer {
	a := Answer{Sent: Lost, Reason: events.ReasonResponseLost, Detail: err.Error()}
	switch cause := context.Cause(ctx); {
	case ctx.Err() == nil:
	case opts.Shutdown != nil && errors.Is(cause, opts.Shutdown):
		a.Reason, a.Detail = events.ReasonShutdown, "the node shut down before an executor replied"
	case errors.Is(ctx.Err(), context.Canceled):
		a.Reason, a.Detail = events.ReasonAdapterError, "the request was canceled before an executor replied"
	default:
		a.Reason, a.Detail = events.ReasonTimeout, "no executor replied by the deadline"
	}
	if foreign > 0 {
		a.Detail += fmt.Sprintf("; number of replies that were ignored because they did not contain this effect's ID: %d", foreign)
	}
	a.Detail = sent.Detail(a.Detail)
	return a
}
