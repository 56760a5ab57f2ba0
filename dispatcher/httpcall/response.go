package httpcall

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"sync"

	"github.com/effectd/effectd/dispatcher/internal/sent"
)

// A responseError describes a response that was received but is not acceptable.
type responseError string

func (e responseError) Error() string { return string(e) }

const (
	errMalformed       responseError = "the response is not a well-formed HTTP/1.x message"
	errHeadersTooLarge responseError = "the response headers exceed the size limit"
	errBodyTooLarge    responseError = "the response body exceeds the size limit"
	errTrailingBytes   responseError = "received unexpected data after the end of the response"
)

// errTruncated is returned when the connection closes before the response is complete.
var errTruncated = errors.New("the connection closed before the response was complete")

// errClosedEarly is returned when the service responds or disconnects before the request is sent.
var errClosedEarly = errors.New("the service responded or disconnected before the first byte of the request was sent")

// A limitedReader limits the number of bytes that are read from a connection, and remembers any
// error that the connection returns.
type limitedReader struct {
	r     io.Reader
	left  int64
	began bool  // whether any part of the response has arrived
	err   error // the connection's read error
}

// A noResponseError is a connection error that occurred before any response byte arrived.
type noResponseError struct{ error }

func (e noResponseError) Unwrap() error { return e.error }

func (r *limitedReader) Read(p []byte) (int, error) {
	if r.left <= 0 {
		return 0, errHeadersTooLarge
	}
	n, err := r.r.Read(p[:min(int64(len(p)), r.left)])
	r.left -= int64(n)
	r.began = r.began || n > 0
	if err != nil {
		r.err = err
	}
	return n, err
}

// readerPool holds buffered readers for reuse. Allocating one for every request would be wasteful,
// because the buffer is larger than most responses.
var readerPool = sync.Pool{New: func() any { return bufio.NewReader(nil) }}

// receive reads one complete final response, and reports whether the service will close the
// connection afterwards. If reading fails after the headers, the returned Answer contains the
// status and the partial response.
func receive(conn io.Reader, method string, opts Options) (answer Answer, closes bool, err error) {
	in := &limitedReader{r: conn, left: opts.MaxHead}
	buffer := readerPool.Get().(*bufio.Reader)
	buffer.Reset(in)
	defer readerPool.Put(buffer)
	defer buffer.Reset(nil)
	response, err := readFinalResponseHeaders(buffer, method)
	if err != nil {
		return Answer{}, true, classifyReadError(in, err)
	}
	answer.Status = response.StatusCode
	if opts.OnHeaders != nil {
		opts.OnHeaders(answer.Status, sent.Headers(response.Header))
	}
	in.left = math.MaxInt64
	content := &untilReader{r: response.Body, until: opts.Until}
	body, err := io.ReadAll(io.LimitReader(content, opts.MaxBody+1))
	switch {
	case int64(len(body)) > opts.MaxBody:
		err = errBodyTooLarge
	case err != nil:
		err = classifyReadError(in, err)
	case buffer.Buffered() > 0 && !content.stopped:
		err = errTrailingBytes
	}
	if err != nil {
		answer.Partial = &Partial{Headers: sent.Headers(response.Header), Body: body}
		return answer, true, err
	}
	answer.Sent, answer.Headers, answer.Body = Answered, sent.Headers(response.Header), body
	answer.Unframed = response.ContentLength < 0 && len(response.TransferEncoding) == 0 && response.Body != http.NoBody && !content.stopped
	return answer, response.Close || content.stopped, nil
}

// An untilReader reads a response body, and stops early once [Options.Until] returns true.
type untilReader struct {
	r       io.Reader
	until   func(piece []byte) bool
	stopped bool // whether reading stopped before the end of the body
}

func (u *untilReader) Read(p []byte) (int, error) {
	n, err := u.r.Read(p)
	if u.until != nil && !errors.Is(err, io.EOF) && u.until(p[:n]) {
		u.stopped = true
		return n, io.EOF
	}
	return n, err
}

// readFinalResponseHeaders skips informational responses and returns the final response with its
// body unread.
func readFinalResponseHeaders(buffer *bufio.Reader, method string) (*http.Response, error) {
	for {
		response, err := http.ReadResponse(buffer, &http.Request{Method: method})
		if err != nil {
			return nil, err
		}
		code := response.StatusCode
		if response.ProtoMajor != 1 || code < 100 || code == http.StatusSwitchingProtocols {
			return nil, errMalformed
		}
		if code >= 200 {
			return response, nil
		}
	}
}

// classifyReadError distinguishes a connection failure from a malformed response. It replaces an
// error from the parser with a generic one, because the parser's messages include parts of the
// response.
func classifyReadError(in *limitedReader, err error) error {
	var f responseError
	switch {
	case errors.As(err, &f):
		return f
	case in.err == nil:
		return errMalformed
	case errors.Is(in.err, io.EOF):
		return errTruncated
	}
	err = fmt.Errorf("read the response: %w", in.err)
	if !in.began {
		return noResponseError{err}
	}
	return err
}
