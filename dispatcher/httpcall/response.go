package httpcall

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
)

// fault is an answer that was read but cannot be accepted.
type fault string

func (f fault) Error() string { return string(f) }

const (
	errMalformed fault = "the response is not well-formed HTTP/1.x"
	errHeadSize  fault = "the response head is above its bound"
	errBodySize  fault = "the response body is above its bound"
	errGarbage   fault = "bytes follow the end of the response"
)

// errEnded: the connection ended before the response was complete.
var errEnded = errors.New("the connection ended before the response was complete")

// errEarly: the service ended its side before the request was begun.
var errEarly = errors.New("the service answered or left before the first byte")

// bounded reads at most left bytes and remembers how the connection failed.
type bounded struct {
	r      io.Reader
	left   int64
	began  bool  // a byte of an answer came
	failed error // of the connection
}

// silent is how a connection failed on which no byte of an answer had come.
type silent struct{ error }

func (s silent) Unwrap() error { return s.error }

func (b *bounded) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, errHeadSize
	}
	n, err := b.r.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	b.began = b.began || n > 0
	if err != nil {
		b.failed = err
	}
	return n, err
}

// readers are used again: the buffer of one is larger than most answers.
var readers = sync.Pool{New: func() any { return bufio.NewReader(nil) }}

// receive reads one complete final response, and reports whether the service closes the connection
// after it. If it fails after the head, the answer has the status and the partial response.
func receive(conn io.Reader, method string, opts Options) (answer Answer, closes bool, err error) {
	in := &bounded{r: conn, left: opts.MaxHead}
	buffer := readers.Get().(*bufio.Reader)
	buffer.Reset(in)
	defer readers.Put(buffer)
	defer buffer.Reset(nil)
	response, err := head(buffer, method)
	if err != nil {
		return Answer{}, true, explain(in, err)
	}
	answer.Status = response.StatusCode
	in.left = math.MaxInt64
	body, err := io.ReadAll(io.LimitReader(response.Body, opts.MaxBody+1))
	switch {
	case int64(len(body)) > opts.MaxBody:
		err = errBodySize
	case err != nil:
		err = explain(in, err)
	case buffer.Buffered() > 0:
		err = errGarbage
	}
	if err != nil {
		answer.Partial = &Partial{Headers: headers(response.Header), Body: body}
		return answer, true, err
	}
	answer.Sent, answer.Headers, answer.Body = Answered, headers(response.Header), body
	return answer, response.Close, nil
}

// head reads past informational responses to the head of the final one.
func head(buffer *bufio.Reader, method string) (*http.Response, error) {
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

// explain says whether the connection or the response failed. Errors of the
// parser repeat the input, so they are replaced.
func explain(in *bounded, err error) error {
	var f fault
	switch {
	case errors.As(err, &f):
		return f
	case in.failed == nil:
		return errMalformed
	case errors.Is(in.failed, io.EOF):
		return errEnded
	}
	err = fmt.Errorf("read the response: %w", in.failed)
	if !in.began {
		return silent{err}
	}
	return err
}

func headers(h http.Header) map[string]string {
	out := make(map[string]string, len(h))
	for name, values := range h {
		out[strings.ToLower(name)] = strings.ToValidUTF8(strings.Join(values, ", "), "\uFFFD")
	}
	return out
}
