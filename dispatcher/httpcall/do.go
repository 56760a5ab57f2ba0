package httpcall

import (
	"context"
	"errors"
	"os"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/dispatcher/socket"
	"github.com/effectd/effectd/events"
)

// Do sends the request at most once and returns an [Answer] that reports only what is known for
// certain about the result. It returns by the deadline, or soon after ctx is canceled. The package
// documentation lists its guarantees (invariants H1 to H11).
func Do(ctx context.Context, call Call, opts Options) Answer { return send(ctx, nil, call, opts) }

// send implements [Do] and [Conn.Do]. It uses the pre-opened connection if one is given and is
// still usable.
func send(ctx context.Context, ahead *Conn, call Call, opts Options) Answer {
	if err := opts.Validate(); err != nil {
		return newNotSentAnswer(err)
	}
	opts = opts.withDefaults()
	keepAlive := opts.Client.KeepAlive
	request, err := encode(call, keepAlive > 0)
	if err != nil {
		return newNotSentAnswer(err)
	}
	began := opts.Now()
	if !began.Before(opts.Deadline) {
		return newNotSentAnswer(errDeadline)
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	conn := ahead.take(request.origin, opts)
	if conn == nil {
		conn, err = connect(ctx, request.origin, opts, began)
		if err != nil {
			return newNotSentAnswer(err)
		}
	}
	stop := context.AfterFunc(ctx, conn.interrupt)
	answer, end := exchange(ctx, conn, request, opts)
	if stop() && end == connReusable && keepAlive > 0 {
		conn.origin.putIdle(conn, opts.Now(), keepAlive)
	} else {
		conn.close(end != connBroken)
	}
	return answer
}

// A connState describes the state of a connection after a request and its response have been
// exchanged on it.
type connState int

const (
	connBroken connState = iota // the request or the response is incomplete
	// connFinished means that the request and the response are complete, but the service is going
	// to close the connection.
	connFinished
	// connReusable means that the request and the response are complete, and the service is keeping
	// the connection open.
	connReusable
)

// exchange writes the request and reads the response concurrently, because a service may respond
// before it has read the whole request.
func exchange(ctx context.Context, conn *connection, r *request, opts Options) (Answer, connState) {
	written := make(chan error, 1)
	go func() {
		err := conn.send(ctx, r.wire, opts)
		if !conn.hasStartedWriting() {
			conn.interrupt() // stop reading, because no response can arrive
		}
		written <- err
	}()
	answer, closes, err := receive(conn.stream, r.method, opts)
	// A service that has answered with a success may still be reading the request.
	isSuccess := err == nil && answer.Status <= 299 && conn.isSending.Load()
	if !isSuccess {
		conn.interruptWrite()
	}
	writeErr := <-written
	conn.isSending.Store(false)
	switch {
	case conn.certificateRequested && isCertificateRejection(err):
		conn.origin.certificateAccepted.Store(false)
		return newNotSentAnswer(newClientCertificateError(opts.Client)), connBroken
	case !conn.hasStartedWriting():
		if errors.Is(writeErr, os.ErrDeadlineExceeded) && ctx.Err() == nil {
			writeErr = errClosedEarly // the timeout came from interruptWrite
		}
		return newNotSentAnswer(writeErr), connBroken
	case err != nil:
		failed := newLostAnswer(ctx, answer.Status, err, writeErr, opts)
		failed.Partial = answer.Partial
		return failed, connBroken
	}
	conn.certificateRequested = false
	conn.origin.certificateAccepted.Store(true)
	if writeErr == nil { // the send has not ended while the kernel can still deliver a part (invariant H5)
		writeErr = socket.AwaitDelivery(ctx, conn.tcp.Conn)
	}
	switch {
	case isSuccess && errors.Is(writeErr, os.ErrDeadlineExceeded):
		return newCutOffAnswer(ctx, answer, opts), connBroken
	case writeErr != nil:
		return answer, connBroken
	}
	socket.CloseNormally(conn.tcp.Conn)
	if closes {
		return answer, connFinished
	}
	return answer, connReusable
}

// newCutOffAnswer returns the result of a call that discards a part of its request after an early
// success, which may have depended on that part.
func newCutOffAnswer(ctx context.Context, early Answer, opts Options) Answer {
	reason, _ := interruptReason(ctx, opts)
	return Answer{Sent: Lost, Status: early.Status, Reason: reason, Partial: &Partial{Headers: early.Headers, Body: early.Body},
		Detail: "the service responded early, and had not received the whole request when the send ended"}
}

func newNotSentAnswer(err error) Answer {
	return Answer{Sent: NotSent, Reason: events.ReasonNotSent, Detail: sent.Detail(err.Error())}
}

func newLostAnswer(ctx context.Context, status int, err, writeErr error, opts Options) Answer {
	a := Answer{Sent: Lost, Status: status, Reason: events.ReasonResponseLost, Detail: err.Error()}
	var f responseError
	switch {
	case errors.As(err, &f):
		a.Reason = events.ReasonAdapterError
	case errors.Is(err, os.ErrDeadlineExceeded):
		a.Reason, a.Detail = interruptReason(ctx, opts)
	}
	if writeErr != nil {
		a.Detail += "; the request was only partly written"
	}
	a.Detail = sent.Detail(a.Detail)
	return a
}

// interruptReason returns a reason code and a message that explain why the client interrupted a
// request: the node shut down, the request was canceled, or the deadline passed.
func interruptReason(ctx context.Context, opts Options) (events.Reason, string) {
	switch cause := context.Cause(ctx); {
	case opts.Shutdown != nil && errors.Is(cause, opts.Shutdown):
		return events.ReasonShutdown, "the node shut down before the response was complete"
	case errors.Is(ctx.Err(), context.Canceled):
		return events.ReasonAdapterError, "the request was canceled before the response was complete"
	default:
		return events.ReasonTimeout, "the deadline passed before the response was complete"
	}
}
