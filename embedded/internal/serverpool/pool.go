package serverpool

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// maxRedials limits how often a connection dials again to avoid a server. One URL can stand for
// several servers, and the client cannot choose among those behind a load balancer.
const maxRedials = 8

// A Dialer connects to one of the comma-separated URLs as a particular user.
type Dialer func(ctx context.Context, urls string, opts ...nats.Option) (*nats.Conn, error)

// Config describes the servers.
type Config struct {
	URLs   string // separated by commas, in order of preference
	Domain string // the JetStream domain of the log
	// DialLedger connects as the user that reads the log.
	DialLedger Dialer
	// ProbeInbox, followed by one token, is a subject on which companions reach the ledger connection.
	ProbeInbox string
	Logger     *slog.Logger

	timers  timers                         // the zero value selects defaultTimers
	resolve func(hostPort string) []string // nil selects the system's resolver
}

// A Pool opens connections to the same server. It is safe for concurrent use.
type Pool struct {
	cfg    Config
	ledger *link
	// isClustered is false for a standalone server, which cannot be cut off from anything.
	isClustered bool
	loggedAt    time.Time // when [Pool.Run] last logged connectErr

	// The NATS client calls the pool with its own lock held, so no method of a connection may be
	// called while mu is held.
	mu         sync.Mutex
	given      []string            // the configured URLs, as the client spells them
	current    route               // the route of the ledger connection
	discovered map[route]time.Time // when each announced route was last seen
	companions []*link             // connections that can publish to Config.ProbeInbox
	listeners  []*link             // other connections that reconnect
	avoided    []string            // names of the servers that are cut off from the log
	isCutOff   bool                // the last check failed
	recovered  time.Time           // when a failure last ended
	moves      uint64
	connectErr error
}

// Open opens the ledger connection. The caller must close every connection of the pool.
func Open(ctx context.Context, cfg Config) (*Pool, error) {
	if cfg.timers == (timers{}) {
		cfg.timers = defaultTimers
	}
	if cfg.resolve == nil {
		cfg.resolve = resolve
	}
	p := &Pool{cfg: cfg, discovered: map[route]time.Time{}}
	p.ledger = &link{pool: p, isLedger: true}
	if err := p.ledger.open(ctx, cfg.DialLedger, cfg.URLs, ""); err != nil {
		return nil, err
	}
	conn := p.ledger.conn
	given, current := listGivenURLs(conn), routeOf(conn)
	p.isClustered = len(given) > 1 || conn.ConnectedClusterName() != ""
	p.mu.Lock()
	p.given, p.current = given, current
	p.mu.Unlock()
	p.rememberDiscovered()
	return p, nil
}

// Ledger returns the ledger connection.
func (p *Pool) Ledger() *nats.Conn { return p.ledger.conn }

// DialCompanion opens a lasting connection whose user may publish to [Config.ProbeInbox].
func (p *Pool) DialCompanion(ctx context.Context, dial Dialer) (*nats.Conn, error) {
	l, err := p.openLink(ctx, dial)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.companions = append(p.companions, l)
	return l.conn, nil
}

// Dial opens any other connection. It moves with the pool unless opts forbid reconnects
// (invariant S5).
func (p *Pool) Dial(ctx context.Context, dial Dialer, opts ...nats.Option) (*nats.Conn, error) {
	l, err := p.openLink(ctx, dial, opts...)
	if err != nil {
		return nil, err
	}
	if l.conn.Opts.AllowReconnect {
		p.forgetClosedListeners()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.listeners = append(p.listeners, l)
	}
	return l.conn, nil
}

func (p *Pool) openLink(ctx context.Context, dial Dialer, opts ...nats.Option) (*link, error) {
	for redials := 0; ; redials++ {
		p.mu.Lock()
		urls, address := strings.Join(p.listURLs(), ","), p.current.address
		p.mu.Unlock()
		l := &link{pool: p}
		if err := l.open(ctx, dial, urls, address, opts...); err != nil {
			return nil, err
		}
		if redials == maxRedials || !p.isAvoided(l.conn.ConnectedServerName()) {
			return l, nil
		}
		l.conn.Close()
	}
}

func (p *Pool) forgetClosedListeners() {
	_, listeners := p.links()
	for _, l := range listeners {
		if l.conn.IsClosed() {
			p.mu.Lock()
			p.listeners = slices.DeleteFunc(p.listeners, func(other *link) bool { return other == l })
			p.mu.Unlock()
		}
	}
}

func (p *Pool) links() (companions, listeners []*link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.companions), slices.Clone(p.listeners)
}

func (p *Pool) isAvoided(server string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.avoided, server)
}

// IsInDoubt reports whether a connection is cut off from the log, or was a moment ago. Other nodes
// may then be serving requests without this node's knowledge.
func (p *Pool) IsInDoubt() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isClustered && (p.isCutOff || time.Since(p.recovered) < p.cfg.timers.silence)
}

// Moves returns how often the connections have left a server.
func (p *Pool) Moves() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.moves
}
