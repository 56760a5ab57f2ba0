package httpcall

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/effectd/effectd/events"
)

// Do sends the call once and reports what is proven (H1 to H10). It returns by the deadline, or
// soon after ctx is canceled.
func Do(ctx context.Context, call Call, opts Options) Answer { return send(ctx, nil, call, opts) }

// send uses the connection that was opened ahead, if there is one and it is still usable.
func send(ctx context.Context, ahead *Conn, call Call, opts Options) Answer {
	if err := opts.Validate(); err != nil {
		return notSent(err)
	}
	opts = opts.withDefaults()
	keepAlive := opts.Client.KeepAlive
	request, err := encode(call, keepAlive > 0)
	if err != nil {
		return notSent(err)
	}
	if !opts.Now().Before(opts.Deadline) {
		return notSent(errDeadline)
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	conn := ahead.take(request.origin, opts)
	if conn == nil {
		if conn, err = connect(ctx, request.origin, opts); err != nil {
			return notSent(err)
		}
	}
	stop := context.AfterFunc(ctx, conn.interrupt)
	answer, end := exchange(ctx, conn, request, opts)
	if stop() && end == reusable && keepAlive > 0 {
		conn.origin.putIdle(conn, opts.Now(), keepAlive)
	} else {
		conn.close(end != broken)
	}
	return answer
}

// An ending is the state in which an exchange leaves its connection.
type ending int

const (
	broken   ending = iota // the request or the response is incomplete
	finished               // both are complete, and the service closes the connection
	reusable               // both are complete, and the service keeps the connection open
)

// exchange writes the request and reads the response concurrently, because a service may respond
// before it has read the whole request.
func exchange(ctx context.Context, conn *connection, r *request, opts Options) (Answer, ending) {
	written := make(chan error, 1)
	go func() {
		err := conn.send(ctx, r.wire, opts)
		if !conn.began() {
			conn.interrupt() // there is nothing to wait for
		}
		written <- err
	}()
	answer, closes, err := receive(conn.stream, r.method, opts)
	conn.interruptWrite()
	unwritten := <-written
	switch {
	case conn.certificateRequested && refusesCertificate(err):
		conn.origin.certificateAccepted.Store(false)
		return notSent(certificateError(opts.Client)), broken
	case !conn.began():
		if errors.Is(unwritten, os.ErrDeadlineExceeded) && ctx.Err() == nil {
			unwritten = errEarly // by interruptWrite
		}
		return notSent(unwritten), broken
	case err != nil:
		failed := lost(ctx, answer.Status, err, unwritten, opts)
		failed.Partial = answer.Partial
		return failed, broken
	}
	conn.certificateRequested = false
	conn.origin.certificateAccepted.Store(true)
	switch {
	case unwritten != nil:
		return answer, broken
	case closes:
		return answer, finished
	}
	return answer, reusable
}

func notSent(err error) Answer {
	return Answer{Sent: NotSent, Reason: events.ReasonNotSent, Detail: detail(err.Error())}
}

func lost(ctx context.Context, status int, err, unwritten error, opts Options) Answer {
	a := Answer{Sent: Lost, Status: status, Reason: events.ReasonResponseLost, Detail: err.Error()}
	var f fault
	switch {
	case errors.As(err, &f):
		a.Reason = events.ReasonAdapterError
	case errors.Is(err, os.ErrDeadlineExceeded):
		a.Reason, a.Detail = interrupted(ctx, opts)
	}
	if unwritten != nil {
		a.Detail += "; the request was not written to its end"
	}
	a.Detail = detail(a.Detail)
	return a
}

// interrupted says who ended an exchange that was cut off from this side.
func interrupted(ctx context.Context, opts Options) (events.Reason, string) {
	switch cause := context.Cause(ctx); {
	case opts.Shutdown != nil && errors.Is(cause, opts.Shutdown):
		return events.ReasonShutdown, "shut down before the answer was complete"
	case errors.Is(ctx.Err(), context.Canceled):
		return events.ReasonAdapterError, "cancelled before the answer was complete"
	default:
		return events.ReasonTimeout, "the deadline passed before the answer was complete"
	}
}

// detail bounds a text that may quote a peer, such as the names of a certificate.
func detail(s string) string {
	const most = 300
	if len(s) > most {
		s = s[:most] + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
