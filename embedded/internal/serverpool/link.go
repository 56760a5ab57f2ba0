package serverpool

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// maxDialTime keeps an unresponsive address from using up the time for the other servers.
const maxDialTime = 3 * time.Second

// A link steers the dials of one connection.
type link struct {
	pool     *Pool
	isLedger bool
	conn     *nats.Conn

	mu       sync.Mutex
	dialer   net.Dialer
	pause    time.Duration // between two rounds of reconnect attempts
	address  string        // the address for the next dial, if any
	socket   net.Conn
	first    route // the ledger connection's server at the last attempt
	attempts int   // since the connection was lost, or first changed
	redials  int   // consecutive reconnects to an avoided server
}

// open connects to the first URL that works. The address, if any, belongs to the first URL.
func (l *link) open(ctx context.Context, dial Dialer, urls, address string, opts ...nats.Option) (err error) {
	install := func(o *nats.Options) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.dialer.Timeout, l.pause, l.address = min(o.Timeout, maxDialTime), o.ReconnectWait, address
		o.CustomDialer, o.ReconnectToServerCB, o.NoRandomize = l, l.chooseServer, true
		return nil
	}
	// The caller's options may wrap the dialer, but must not replace the handler.
	l.conn, err = dial(ctx, urls, slices.Concat([]nats.Option{install}, opts, []nats.Option{nats.ReconnectHandler(l.onReconnect)})...)
	return err
}

// Dial implements [nats.CustomDialer].
func (l *link) Dial(network, address string) (net.Conn, error) {
	l.mu.Lock()
	dialer, preferred := l.dialer, l.address
	l.address = ""
	l.mu.Unlock()
	socket, err := dialer.Dial(network, cmp.Or(preferred, address))
	if err != nil && preferred != "" && preferred != address {
		socket, err = dialer.Dial(network, address)
	}
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.socket = socket
	return socket, nil
}

// chooseServer implements [nats.ReconnectToServerHandler].
func (l *link) chooseServer(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	find := func(r route) int {
		return slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.String() == r.url })
	}
	routes := slices.DeleteFunc(l.pool.listRoutes(), func(r route) bool { return find(r) < 0 })
	if len(routes) == 0 {
		return nil, 0 // the client chooses
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if routes[0] != l.first { // the ledger connection has found another server (invariant S1)
		l.first, l.attempts = routes[0], 0
	}
	var pause time.Duration
	if l.attempts > 0 && l.attempts%len(routes) == 0 {
		pause = l.pause
	}
	r := routes[l.attempts%len(routes)]
	l.attempts++
	l.address = r.address
	return &servers[find(r)], pause
}

func (l *link) onReconnect(conn *nats.Conn) {
	r, isAvoided := routeOf(conn), l.pool.isAvoided(conn.ConnectedServerName())
	l.mu.Lock()
	mustRedial := isAvoided && l.redials < maxRedials
	l.attempts, l.redials = 0, l.redials+1
	if !mustRedial {
		l.redials = 0
	}
	l.mu.Unlock()
	switch {
	case mustRedial:
		l.reconnect()
	case l.isLedger && r.url != "":
		l.pool.mu.Lock()
		defer l.pool.mu.Unlock()
		l.pool.current, l.pool.recovered = r, time.Now()
	}
}

// reconnect closes the socket (invariant S4). [nats.Conn.ForceReconnect] would first write to it,
// which can block, and would fail the requests in flight as if the connection had been closed.
func (l *link) reconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts = 0
	if l.socket != nil {
		_ = l.socket.Close() // fails only if the client has closed it
	}
}
