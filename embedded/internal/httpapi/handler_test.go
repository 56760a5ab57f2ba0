package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// fakeNode is a [Node] that accepts only the token "good" and takes a minute to reply to each
// request.
type fakeNode struct{ served []endpoint.Request }

func (*fakeNode) Authenticate(_ context.Context, token events.Digest) *wire.Error {
	if token != events.DigestBytes([]byte("good")) {
		return wire.NewError(wire.Unauthenticated, "unknown token")
	}
	return nil
}

func (n *fakeNode) Serve(ctx context.Context, _ events.Digest, r endpoint.Request) (any, *wire.Error) {
	n.served = append(n.served, r)
	select {
	case <-ctx.Done():
		return nil, wire.NewError(wire.WaitTimeout, "canceled")
	case <-time.After(time.Minute):
		return struct{}{}, nil
	}
}

func (*fakeNode) NoteRefusal(context.Context, events.Digest, endpoint.Request, *wire.Error) {}

// A pipeListener accepts in-memory connections, whose deadlines use fake time.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// Invalid, oversized and slow requests are refused within a bounded time and never reach the node.
// A valid request is allowed to take longer than the transfer timeout (invariants A1, A2 and A3).
func TestRequestSizeAndTimeLimitsAreEnforced(t *testing.T) {
	const post, good = "POST /v1/task.get", "Authorization: Bearer good\r\n"
	huge := fmt.Sprintf("%x\r\n%s", 2*wire.MaxHTTPBody, strings.Repeat(" ", wire.MaxHTTPBody+1<<16))
	for _, c := range []struct {
		name, target, headers, body string
		code                        wire.Code
		after                       time.Duration
	}{
		{"valid", post, "authorization: bearer good\r\nTraceparent: p\r\nContent-Length: 2\r\n", "{}", "", time.Minute},
		{"without a body", post, good, "", "", time.Minute},
		{"no token", post, "Content-Length: 2\r\n", "", wire.Unauthenticated, 0},
		{"bad token", post, "Authorization: Bearer bad\r\nContent-Length: 2\r\n", "", wire.Unauthenticated, 0},
		{"two tokens", post, good + good, "", wire.Unauthenticated, 0},
		{"cookie", post, "Cookie: effectd=good\r\n", "", wire.Unauthenticated, 0},
		{"token in the URL", post + "?access_token=good", "", "", wire.Unauthenticated, 0},
		{"unknown verb", "POST /v1/good", good, "", wire.UnknownVerb, 0},
		{"GET", "GET /v1/task.get", good, "", wire.MethodNotAllowed, 0},
		{"declared too large", post, good + fmt.Sprintf("Content-Length: %d\r\n", wire.MaxHTTPBody+1), "", wire.RecordTooLarge, 0},
		{"chunked too large", post, good + "Transfer-Encoding: chunked\r\n", huge, wire.RecordTooLarge, 0},
		{"malformed chunk", post, good + "Transfer-Encoding: chunked\r\n", "xyz\r\n", wire.InvalidRequest, 0},
		{"slow", post, good + "Content-Length: 2\r\n", "{", wire.RequestTimeout, TransferTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				node, l := &fakeNode{}, make(pipeListener)
				server := &http.Server{Handler: Handler(node)}
				go server.Serve(l)
				conn, accepted := net.Pipe()
				defer func() { conn.Close(); server.Close(); time.Sleep(time.Minute) }()
				l <- accepted
				go io.WriteString(conn, c.target+" HTTP/1.1\r\nHost: h\r\nEffectd-Request-Id: 7\r\n"+c.headers+"\r\n"+c.body)
				began, in := time.Now(), bufio.NewReader(conn)
				r, err := http.ReadResponse(in, nil)
				if err != nil {
					t.Fatal(err)
				}
				if id := r.Header.Get("Effectd-Request-Id"); id != "7" {
					t.Errorf("request ID in the response = %q, want 7", id)
				}
				body, _ := io.ReadAll(r.Body)
				if code := wire.Code(r.Header.Get(wire.HTTPHeaderError)); code != c.code || time.Since(began) != c.after || strings.Contains(string(body), "good") {
					t.Fatalf("after %v: %s %s", time.Since(began), r.Status, body)
				}
				if c.code == "" {
					if len(node.served) != 1 || strings.Contains(fmt.Sprint(node.served[0].Header), "good") {
						t.Errorf("served %+v", node.served)
					}
					return
				}
				if r.StatusCode != c.code.Status() || len(node.served) > 0 {
					t.Errorf("%s; served %+v", r.Status, node.served)
				}
				if r.Close {
					if _, err := in.ReadByte(); err != io.EOF || time.Since(began) > c.after+2*drainTimeout {
						t.Errorf("the connection is closed after %v: %v", time.Since(began), err)
					}
				}
			})
		})
	}
}
