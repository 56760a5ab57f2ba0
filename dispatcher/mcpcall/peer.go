package mcpcall

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// farewellTimeout limits a cancellation or the deletion of a session, which delay a shutdown.
	farewellTimeout = 2 * time.Second
	// listenTimeout is how long a session waits for the server to open its own event stream.
	listenTimeout = 2 * time.Second
	// maxListenTime limits the lifetime of that stream. A later session opens another one.
	maxListenTime = 24 * time.Hour
	// maxQueuedReplies limits the replies that wait to be sent to one server.
	maxQueuedReplies = 64
)

// An httpPeer sends requests to one session of an HTTP server.
type httpPeer struct {
	pool               *Pool
	post               func(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer
	version, sessionID string
}

func (s *Session) httpPeer() httpPeer {
	return httpPeer{pool: s.pool, post: s.server.Post, version: s.link.version, sessionID: s.link.sessionID}
}

// do sends one request with the headers that the transport requires.
func (h httpPeer) do(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer {
	switch call.Method {
	case "POST":
		call.Header = append(call.Header, [2]string{"Content-Type", "application/json"}, [2]string{"Accept", "application/json, text/event-stream"})
	case "GET":
		call.Header = append(call.Header, [2]string{"Accept", "text/event-stream"})
	}
	if h.version != "" {
		call.Header = append(call.Header, [2]string{"Mcp-Protocol-Version", h.version})
	}
	if h.sessionID != "" {
		call.Header = append(call.Header, [2]string{"Mcp-Session-Id", h.sessionID})
	}
	opts.Now, opts.Shutdown = h.pool.Now, h.pool.Shutdown
	return h.post(ctx, call, opts)
}

// sendFarewell sends a cancellation or deletes the session, even during a shutdown. A server is free
// to ignore either, so the response proves nothing.
func (h httpPeer) sendFarewell(call httpcall.Call) {
	h.do(context.Background(), call, httpcall.Options{Deadline: h.pool.Now().Add(farewellTimeout)})
}

// answerRequests returns a function that replies to a server's request in the background, so that
// the stream that carried the request is still read. The caller must call stop once that stream has
// ended, which abandons the remaining replies.
func (h *httpPeer) answerRequests(ctx context.Context, deadline time.Time) (onRequest func(*message), stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var replies sync.WaitGroup
	slots := make(chan struct{}, maxQueuedReplies)
	onRequest = func(m *message) {
		select {
		case slots <- struct{}{}:
			replies.Go(func() {
				h.do(ctx, httpcall.Call{Method: "POST", Body: m.formatReply()}, httpcall.Options{Deadline: deadline})
				<-slots
			})
		default:
		}
	}
	return onRequest, func() { cancel(); replies.Wait() }
}

// A listener reads the event stream on which a server sends the requests that it does not associate
// with a call. The official servers discard such a request if that stream is not open, and a tool
// that waits for the reply then hangs.
type listener struct {
	stop   context.CancelFunc
	opened <-chan struct{} // closed once the server has responded, or the listener has ended
	ended  chan struct{}
}

// listen makes sure that the server's own event stream is open, if the server offers one. The
// stream is closed when the last session ends.
func (s *Session) listen(ctx context.Context) {
	l := s.link
	if l.sessionID == "" || l.refusesListener.Load() {
		return
	}
	s.pool.mu.Lock()
	if l.listener == nil || isClosed(l.listener.ended) {
		l.listener = s.startListener()
	}
	opened := l.listener.opened
	s.pool.mu.Unlock()
	if l.delaysListener.Load() {
		return
	}
	select {
	case <-opened:
	case <-ctx.Done():
	case <-time.After(listenTimeout):
		l.delaysListener.Store(true)
	}
}

func (s *Session) startListener() *listener {
	ctx, stop := context.WithCancel(context.Background())
	opening, markOpened := context.WithCancel(context.Background())
	out := &listener{stop: stop, opened: opening.Done(), ended: make(chan struct{})}
	peer := s.httpPeer()
	s.pool.processes.Go(func() {
		defer close(out.ended)
		defer markOpened()
		deadline := s.pool.Now().Add(maxListenTime)
		onRequest, stopReplies := peer.answerRequests(ctx, deadline)
		defer stopReplies()
		opts := httpcall.Options{Deadline: deadline, MaxBody: maxMessageBytes, Until: (&eventScanner{onRequest: onRequest}).scan,
			OnHeaders: func(status int, _ map[string]string) {
				if status == http.StatusOK {
					markOpened()
				}
			}}
		// A server allows one such stream, and responds with 409 until it notices that the previous
		// one was closed.
		status := peer.do(ctx, httpcall.Call{Method: "GET"}, opts).Status
		for delay := 5 * time.Millisecond; status == http.StatusConflict && wait.For(ctx, delay); delay *= 2 {
			status = peer.do(ctx, httpcall.Call{Method: "GET"}, opts).Status
		}
		s.link.refusesListener.Store(status == http.StatusMethodNotAllowed)
	})
	return out
}
