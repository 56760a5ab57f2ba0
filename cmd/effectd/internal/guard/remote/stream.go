package remote

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

// A stream is a sequence of server-sent events, which may span several connections.
type stream struct {
	lastID string
	retry  time.Duration
}

func isEventStream(resp *http.Response) bool {
	return resp.StatusCode == http.StatusOK && strings.HasPrefix(strings.ToLower(resp.Header.Get("Content-Type")), "text/event-stream")
}

// read passes each complete message event to handle, until the body ends or handle returns true.
func (st *stream) read(body io.Reader, handle func(data []byte) (isDone bool)) {
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxMessageBytes)
	var data []byte
	id, isMessage := st.lastID, true
	for lines.Scan() && len(data) < maxMessageBytes {
		if len(lines.Bytes()) == 0 {
			st.lastID = id
			if isMessage && handle(data) {
				return
			}
			data, isMessage = nil, true
		}
		field, value, _ := bytes.Cut(bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff")), []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "data":
			data = append(append(data, value...), '\n')
		case "event":
			isMessage = len(value) == 0 || string(value) == "message"
		case "id":
			id = string(value)
		case "retry":
			if ms, err := strconv.ParseUint(string(value), 10, 31); err == nil {
				st.retry = max(time.Duration(ms), 10) * time.Millisecond
			}
		}
	}
}

// get opens or resumes a stream. The request has no message, so repeating it performs nothing.
func (s *Server) get(ctx context.Context, in *session, st *stream) (*http.Response, error) {
	header := in.header()
	if st.lastID != "" {
		header.Set("Last-Event-ID", st.lastID)
	}
	return s.do(ctx, http.MethodGet, header, nil)
}

// follow reads a request's stream up to the response, and resumes the stream if the server allows.
func (s *Server) follow(ctx context.Context, c *call, in *session, body io.ReadCloser) (*message, error) {
	const maxFailures = 3
	st := &stream{retry: time.Second}
	handle := func(data []byte) bool {
		s.deliver(data, in)
		return len(c.response) > 0
	}
	st.read(body, handle)
	for failures := 0; len(c.response) == 0; failures++ {
		if in == nil || st.lastID == "" || failures == maxFailures || !wait.For(ctx, st.retry) {
			return nil, errLost
		}
		resp, err := s.get(ctx, in, st)
		if err != nil {
			continue
		}
		if before := st.lastID; isEventStream(resp) {
			if st.read(resp.Body, handle); st.lastID != before {
				failures = -1
			}
		}
		_ = resp.Body.Close()
	}
	// An HTTP/1 connection is reused only after the end of its body.
	defer time.AfterFunc(100*time.Millisecond, c.cancel).Stop()
	_, _ = io.Copy(io.Discard, body)
	return <-c.response, nil
}

// startListening opens the stream for messages that belong to no request. It waits briefly for the
// stream, because servers ask for the roots at once, and drop that request if there is no stream.
func (s *Server) startListening(in *session) {
	opening, opened := context.WithTimeout(s.ctx, time.Second)
	go s.listen(in, opened)
	<-opening.Done()
}

func (s *Server) listen(in *session, opened func()) {
	st := &stream{retry: time.Second}
	wasOpen := false
	for delay := time.Duration(0); wait.For(s.ctx, delay) && s.session.Load() == in; {
		delay = min(2*delay+time.Second, time.Minute)
		resp, err := s.get(s.ctx, in, st)
		if opened(); err != nil {
			continue
		}
		if isEventStream(resp) {
			st.read(resp.Body, func(data []byte) bool { s.deliver(data, in); return false })
			delay, wasOpen = st.retry, true
		}
		_ = resp.Body.Close()
		switch resp.StatusCode {
		case http.StatusBadRequest: // the server may have dropped the event
			st.lastID = ""
		case http.StatusNotFound:
			if wasOpen && in.hasID() { // otherwise the server has no route for GET
				in.isExpired.Store(true)
			}
			return
		case http.StatusMethodNotAllowed:
			return
		}
	}
}
