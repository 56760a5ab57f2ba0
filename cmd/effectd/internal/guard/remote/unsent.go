package remote

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/effectd/effectd/dispatcher/socket"
)

// deliveryGrace is how long the bytes of a lost call may stay in a connection that other calls share.
const deliveryGrace = time.Second

// busySockets counts the calls on each socket whose responses have not begun (invariant R5). With
// HTTP/2, there can be several.
type busySockets struct {
	mu    sync.Mutex
	calls map[net.Conn]int
}

// track returns the context for one round trip, and a function to call when that has returned.
func (b *busySockets) track(ctx context.Context) (_ context.Context, end func(isAnswered bool)) {
	var used []net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		conn := socketOf(info.Conn)
		b.mu.Lock()
		defer b.mu.Unlock()
		if socket.ResetOnClose(conn) != nil {
			_ = conn.Close()
		}
		b.calls[conn]++
		used = append(used, conn)
	}})
	return ctx, func(isAnswered bool) {
		b.mu.Lock()
		conns := used
		b.mu.Unlock()
		for _, conn := range conns {
			if !isAnswered {
				resetUnlessDelivered(conn)
			}
			b.release(conn)
		}
	}
}

func (b *busySockets) release(conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls[conn]--
	if b.calls[conn] > 0 {
		return
	}
	delete(b.calls, conn)
	if socket.IsDelivered(conn) {
		socket.CloseNormally(conn)
	}
}

// resetUnlessDelivered is for HTTP/2, which keeps the connection of a canceled request.
func resetUnlessDelivered(conn net.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), deliveryGrace)
	defer cancel()
	if socket.AwaitDelivery(ctx, conn) != nil {
		_ = conn.Close()
	}
}

// socketOf removes the TLS layers of the server and of a proxy.
func socketOf(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return socketOf(secure.NetConn())
	}
	return conn
}
