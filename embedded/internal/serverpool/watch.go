package serverpool

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
)

type timers struct {
	interval time.Duration // between two checks
	reply    time.Duration // the timeout of a probe
	dial     time.Duration // the timeout of connecting to another server
	// silence is how long a replica may be silent and still count toward the quorum. The servers
	// send a heartbeat each second.
	silence time.Duration
}

var defaultTimers = timers{interval: time.Second, reply: time.Second, dial: 3 * time.Second, silence: 3 * time.Second}

// Run keeps the connections on a server that reaches the log, until ctx is canceled.
func (p *Pool) Run(ctx context.Context) {
	var w watch
	for wait.For(ctx, wait.UntilTick(p.cfg.timers.interval)) {
		p.noteConnectError()
		if p.isClustered {
			p.setCutOff(!p.check(ctx, &w) || !p.regroup(ctx))
		}
	}
}

// AwaitLog returns once the connections are on a server that reaches the log, or the servers agree
// that there is no log. It gives up when patience has run out, but not before it has tried the other
// servers. It must not be called during [Pool.Run].
func (p *Pool) AwaitLog(ctx context.Context, patience time.Duration) {
	if !p.isClustered {
		return
	}
	var w watch
	for began := time.Now(); !p.check(ctx, &w); {
		hasGivenUp := w.hasSearched && time.Since(began) > patience
		if hasGivenUp || !wait.For(ctx, p.cfg.timers.interval/4) {
			return
		}
	}
}

// A watch is the state of an outage, as seen through one server.
type watch struct {
	since       time.Time // when the first probe failed
	hasSearched bool      // the other servers were tried
}

// check reports whether the ledger connection is on a usable server. If not, it may move the
// connections (invariant S2).
func (p *Pool) check(ctx context.Context, w *watch) bool {
	p.rememberDiscovered()
	silent, err := p.probeLog(ctx, p.ledger.conn)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		*w = watch{}
		p.setAvoided(silent)
		p.forgetWithdrawn()
		return true
	}
	p.setCutOff(true)
	if w.since.IsZero() {
		w.since = time.Now()
	}
	// If the stream's leader has been cut off, it seems to have a quorum until then.
	if time.Since(w.since) < p.cfg.timers.silence {
		return false
	}
	w.hasSearched = true
	if c := p.findCandidate(ctx); c != nil && p.staysCutOff(ctx) {
		p.move(c, err)
		*w = watch{}
	}
	return false
}

// staysCutOff probes again, because an election may have just ended for every server.
func (p *Pool) staysCutOff(ctx context.Context) bool {
	for range 2 {
		if !wait.For(ctx, p.cfg.timers.interval/4) {
			return false
		}
		if _, err := p.probeLog(ctx, p.ledger.conn); err == nil {
			return false
		}
	}
	return ctx.Err() == nil
}

// A candidate is another server that reaches the log.
type candidate struct {
	route  route
	name   string
	silent []string
}

// findCandidate tries all routes at once, and returns the first that works, or nil.
func (p *Pool) findCandidate(ctx context.Context) *candidate {
	routes, own := p.listRoutes()[1:], p.ledger.conn.ConnectedServerId()
	found := make([]*candidate, len(routes))
	var trying sync.WaitGroup
	for i, r := range routes {
		trying.Go(func() { found[i] = p.tryRoute(ctx, r, own) })
	}
	trying.Wait()
	return cmp.Or(found...)
}

func (p *Pool) tryRoute(ctx context.Context, r route, ownID string) *candidate {
	conn := p.dialOtherServer(ctx, r, ownID)
	if conn == nil {
		return nil
	}
	defer conn.Close()
	c := &candidate{route: routeOf(conn), name: conn.ConnectedServerName()}
	var err error
	if c.silent, err = p.probeLog(ctx, conn); err != nil {
		return nil
	}
	return c
}

// dialOtherServer returns nil if the route fails, or leads only to the given server.
func (p *Pool) dialOtherServer(ctx context.Context, r route, ownID string) *nats.Conn {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.timers.dial)
	defer cancel()
	for range maxRedials / 2 {
		l := &link{pool: p}
		if l.open(ctx, p.cfg.DialLedger, r.url, r.address, nats.NoReconnect(), nats.IgnoreDiscoveredServers()) != nil {
			return nil
		}
		if l.conn.ConnectedServerId() != ownID {
			return l.conn
		}
		l.conn.Close()
	}
	return nil
}

// move reconnects every lasting connection to the candidate.
func (p *Pool) move(to *candidate, cause error) {
	from := p.ledger.conn.ConnectedServerName()
	p.cfg.Logger.Warn("moving to another NATS server, because the current one does not reach the log",
		"from", from, "to", to.name, "error", cause)
	p.mu.Lock()
	p.current, p.avoided = to.route, to.silent
	if from != "" {
		p.avoided = append(p.avoided, from)
	}
	p.moves++
	all := slices.Concat([]*link{p.ledger}, p.companions, p.listeners)
	p.mu.Unlock()
	for _, l := range all {
		p.redirect(l)
	}
}

// redirect reconnects a link to the current route, whose URL the client may have forgotten.
func (p *Pool) redirect(l *link) {
	p.mu.Lock()
	urls := p.listURLs()
	p.mu.Unlock()
	if l.conn.SetServerPool(urls) == nil { // the URLs have worked, so an error means a closed connection
		l.reconnect()
	}
}

// regroup moves the connections that are cut off on another server than the ledger connection
// (invariant S6). It reports whether all companions were in reach.
func (p *Pool) regroup(ctx context.Context) bool {
	companions, listeners := p.links()
	for _, l := range listeners {
		if p.isAvoided(l.conn.ConnectedServerName()) {
			p.redirect(l)
		}
	}
	isWhole := true
	for _, l := range companions {
		if p.Reaches(ctx, l.conn) {
			continue
		}
		isWhole = false
		p.setCutOff(true)
		// A second probe rules out a stall of this process.
		if server := l.conn.ConnectedServerName(); server != "" && !p.Reaches(ctx, l.conn) && ctx.Err() == nil {
			p.cfg.Logger.Warn("reconnecting a NATS connection, because its server is cut off", "server", server)
			p.redirect(l)
		}
	}
	return isWhole
}

func (p *Pool) setAvoided(servers []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.avoided = servers
}

func (p *Pool) setCutOff(isCutOff bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isCutOff && !isCutOff {
		p.recovered = time.Now()
	}
	p.isCutOff = isCutOff
}
