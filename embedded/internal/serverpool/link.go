package serverpool

import (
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
	history  dialHistory

	mu       sync.Mutex
	dialer   net.Dialer
	pause    time.Duration // between two rounds of reconnect attempts
	address  string        // the address for the next dial, if any
	socket   net.Conn
	dialErr  error // of the last dial
	first    route // the ledger connection's server at the last attempt
	attempts int   // since the connection was lost, or first changed
	redials  int   // consecutive reconnects to an avoided server
}

// open connects to the first URL that works. The address, if any, belongs to the first URL.
func (l *link) open(ctx context.Context, dial Dialer, urls, address string, opts ...nats.Option) (err error) {
	l.address = address
	install := func(o *nats.Options) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.isLedger { // it has no known server yet, so a frozen one must not use up the caller's deadline
			o.Timeout = min(o.Timeout, l.pool.cfg.timers.dial)
		}
		l.dialer.Timeout, l.pause = min(o.Timeout, maxDialTime), o.ReconnectWait
		o.CustomDialer, o.ReconnectToServerCB, o.NoRandomize, o.SkipHostLookup = l, l.chooseServer, true, true
		return nil
	}
	// The caller's options may wrap the dialer, but must not replace the handler.
	opts = slices.Concat([]nats.Option{install}, opts, []nats.Option{nats.ReconnectHandler(l.onReconnect)})
	// The client gives up on a URL after one failed handshake, although its host may have other addresses.
	for tried := 0; ; tried = l.history.count() {
		l.conn, err = dial(ctx, urls, opts...)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if l.history.count() == tried || !l.history.hasUntried() {
			return err
		}
	}
}

// Dial implements [nats.CustomDialer].
func (l *link) Dial(network, host string) (socket net.Conn, err error) {
	l.mu.Lock()
	dialer, preferred := l.dialer, l.address
	l.address = ""
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.socket, l.dialErr = socket, err
	}()
	if preferred != "" {
		l.history.record(preferred)
		if socket, err = dialer.Dial(network, preferred); err == nil {
			return socket, nil
		}
	}
	for _, address := range l.history.order(l.pool.cfg.resolve(host)) {
		if address == preferred {
			continue
		}
		l.history.record(address)
		if socket, err = dialer.Dial(network, address); err == nil {
			break
		}
	}
	return socket, err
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
