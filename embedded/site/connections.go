package site

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/serverpool"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
)

// ErrServer is returned when the external server is unreachable, rejects the ledger's key, or does
// not require authentication.
var ErrServer = errors.New("cannot use the NATS server for this ledger")

// ErrPayload is returned when the external server's max_payload is too small for a ledger.
var ErrPayload = errors.New("the NATS server's message size limit is too low")

// MinMaxPayload is the smallest `max_payload` setting, in bytes, that a NATS server must have. It
// fits the largest entry or reply that an effect can produce. Only a long user list can require the
// larger [natsserver.MaxPayload].
const MinMaxPayload = 1 << 20

// Connections contains the node's NATS connections. Log traffic and replies to users go over
// separate connections, so that a user cannot write to the log by choosing a reply subject.
type Connections struct {
	URL      string
	Settings natsconn.Settings  // external server settings, with absolute paths
	Server   *natsserver.Server // nil if the server is external
	Cert     *ServerCert        // nil unless the embedded server uses TLS
	// PublicKey is the key with which the ledger connects to an external server.
	PublicKey string
	Ledger    *nats.Conn
	JS        jetstream.JetStream // uses Ledger
	// Feed connects as the same user as the ledger connection. It is separate so that feed traffic
	// cannot delay the log.
	Feed    *nats.Conn
	Replies *nats.Conn
	// Dispatch opens a dedicated connection for sending one effect to executors.
	Dispatch func(context.Context, ...nats.Option) (*nats.Conn, error)
	// DialAnswer opens another connection like Replies, to one external server.
	DialAnswer serverpool.Dialer
	// Pool chooses the server of all these connections. It is nil if the server is embedded.
	Pool *serverpool.Pool

	stopWatching func() // nil unless WatchServers was called
}

// Connect starts the embedded server, or dials the external server.
func Connect(ctx context.Context, o Options, h *home.Home, cfg home.Config) (*Connections, error) {
	if o.NATSURL != "" {
		return DialExternal(ctx, o, cfg.TLS)
	}
	return StartEmbedded(ctx, o, h.NATSDir(), cfg)
}

// StartEmbedded starts the embedded NATS server on the given store directory. No user is authorized
// yet, so user connections wait until the user list has been loaded.
func StartEmbedded(ctx context.Context, o Options, store string, cfg home.Config) (*Connections, error) {
	cert, err := LoadServerCert(cfg.TLS)
	if err != nil {
		return nil, err
	}
	host, port, err := parseListenAddress(o.Listen)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(store, "jetstream")); err != nil {
		// This is not fatal, because the server will create an empty store. The caller will then
		// detect the data loss, since the anchor refers to a stream that does not exist.
		o.Logger.Warn("the NATS store directory is missing", "error", err)
	}
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: store, Host: host, Port: port, UsersLater: true, TLS: cert.Config(), Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	l := &Connections{URL: server.ClientURL(), Server: server, Cert: cert}
	l.Dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return server.Conn(ctx, natsserver.Dispatch, opts...)
	}
	if l.Ledger, err = server.Conn(ctx, natsserver.Ledger); err == nil {
		l.Feed, err = server.Conn(ctx, natsserver.Ledger)
	}
	if err == nil {
		l.Replies, err = server.Conn(ctx, natsserver.Answer)
	}
	if err == nil {
		l.JS, err = natsconn.JetStream(l.Ledger, "")
	}
	if err != nil {
		return nil, errors.Join(err, l.Close(ctx))
	}
	return l, nil
}

// DialExternal connects to the first of the external servers that works, or to another if only that
// one reaches the log.
func DialExternal(ctx context.Context, o Options, t home.TLSConfig) (*Connections, error) {
	l := &Connections{URL: o.NATSURL, Settings: o.NATS.Or(natsconn.Settings{CA: t.CA})}
	for _, file := range []*string{&l.Settings.Creds, &l.Settings.CA, &l.Settings.Cert, &l.Settings.Key} {
		if abs, err := filepath.Abs(*file); err == nil && *file != "" {
			*file = abs
		}
	}
	if _, err := l.Settings.TLS(nil); err != nil {
		return nil, err
	}
	keys, err := home.LoadServiceKeys(o.NKeyFile)
	if err != nil {
		return nil, err
	}
	if l.PublicKey, err = keys[natsserver.Ledger].PublicKey(); err != nil {
		return nil, err
	}
	options := map[natsserver.Service][]nats.Option{}
	for _, s := range natsserver.Services() {
		options[s] = []nats.Option{l.Settings.TLSOption()}
		if l.Settings.Creds != "" {
			creds, err := natsserver.Credentials(l.Settings.Creds, keys[s])
			if err != nil {
				return nil, fmt.Errorf("load the credentials for the node's %s connection: %w", s, err)
			}
			options[s] = append(options[s], creds)
		}
	}
	dialAs := func(s natsserver.Service) serverpool.Dialer {
		return func(ctx context.Context, urls string, more ...nats.Option) (*nats.Conn, error) {
			return natsserver.Dial(ctx, urls, s, keys[s], o.Logger, slices.Concat(options[s], more)...)
		}
	}
	l.Pool, err = serverpool.Open(ctx, serverpool.Config{URLs: o.NATSURL, Domain: l.Settings.Domain, DialLedger: dialAs(natsserver.Ledger),
		ProbeInbox: natsserver.ProbeInbox, Logger: o.Logger})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	l.Ledger, l.DialAnswer = l.Pool.Ledger(), dialAs(natsserver.Answer)
	l.Dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return l.Pool.Dial(ctx, dialAs(natsserver.Dispatch), opts...)
	}
	l.Pool.AwaitLog(ctx, 0)
	l.Feed, err = l.Pool.DialCompanion(ctx, dialAs(natsserver.Ledger))
	if err == nil {
		l.Replies, err = l.Pool.DialCompanion(ctx, l.DialAnswer)
	}
	if err == nil {
		l.JS, err = natsconn.JetStream(l.Ledger, l.Settings.Domain)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrServer, err), l.Close(ctx))
	}
	if err := CheckServerVersion(l.Ledger.ConnectedServerVersion()); err != nil {
		return nil, errors.Join(err, l.Close(ctx))
	}
	return l, nil
}

// electionTime is how long the servers may take to notice that a leader is gone, and to replace it.
const electionTime = 10 * time.Second

// WatchServers waits out an election, and then keeps the connections on an external server that
// reaches the log until they are closed.
func (c *Connections) WatchServers(ctx context.Context) {
	if c.Pool == nil {
		return
	}
	c.Pool.AwaitLog(ctx, electionTime)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() { c.Pool.Run(ctx) })
	c.stopWatching = func() { cancel(); watching.Wait() }
}

// LetsIn checks that the ledger's NATS server accepts the key in o. It returns [ErrServer] if the
// server does not.
func LetsIn(ctx context.Context, o Options) error {
	o = WithDefaults(o)
	_, c, err := home.Load(o.Data, o.Config)
	if err != nil {
		return err
	}
	l, err := DialExternal(ctx, o, c.TLS)
	if err != nil {
		return err
	}
	return l.Close(ctx)
}

// IsShared reports whether the NATS server is external, in which case other nodes might be using
// the same log.
func (c *Connections) IsShared() bool { return c.Server == nil }

// Replicas returns the minimum number of replicas that the log's stream must have.
func (c *Connections) Replicas(cfg home.Config) int {
	if c.Server != nil {
		return 1
	}
	return cfg.Replicas
}

// DescribeStore describes how the log is stored.
func (c *Connections) DescribeStore(s eventlog.Status) events.Store {
	return DescribeStore(c.Server != nil, s)
}

// DescribeStore is like [Connections.DescribeStore], for a log on a server of the given kind.
func DescribeStore(isEmbedded bool, s eventlog.Status) events.Store {
	if isEmbedded {
		return events.Store{Kind: events.StoreEmbedded, Replicas: s.Replicas, Sync: events.SyncAlways}
	}
	return events.Store{Kind: events.StoreExternal, Replicas: s.Replicas, Sync: events.SyncServer}
}

// CheckMaxPayload returns [ErrPayload] if the server rejects messages of the given size.
func (c *Connections) CheckMaxPayload(bytes int64) error {
	if maxBytes := c.Ledger.MaxPayload(); maxBytes < bytes {
		return fmt.Errorf("%w: max_payload is %d bytes, but the ledger needs %d; set \"max_payload: %d\" in the "+
			"configuration of every server",
			ErrPayload, maxBytes, bytes, natsserver.MaxPayload)
	}
	return nil
}

func parseListenAddress(listen string) (string, int, error) {
	host, text, err := net.SplitHostPort(listen)
	if err != nil {
		return "", 0, fmt.Errorf("listen: must be HOST:PORT, such as 127.0.0.1:4222")
	}
	port, err := strconv.Atoi(text)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("listen: the port must be between 0 and 65535")
	}
	return host, port, nil
}

// Close closes the connections, and then shuts down the embedded server.
func (c *Connections) Close(ctx context.Context) error {
	if c.stopWatching != nil {
		c.stopWatching()
	}
	for _, conn := range []*nats.Conn{c.Replies, c.Feed, c.Ledger} {
		if conn != nil {
			conn.Close()
		}
	}
	if c.Server == nil {
		return nil
	}
	return c.Server.Shutdown(ctx)
}

// Exposed reports whether other machines can connect to natsURL without TLS, so that requests and
// replies could be read or modified in transit.
func Exposed(natsURL string) bool {
	u, err := url.Parse(natsURL)
	if err != nil || u.Scheme == "tls" || u.Hostname() == "localhost" {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return ip == nil || !ip.IsLoopback()
}

// minServerMajor and minServerMinor specify the oldest supported nats-server version, which
// introduced batched direct gets and per-message TTLs.
const minServerMajor, minServerMinor = 2, 11

// ErrServerVersion is returned when an external server is older than effectd supports.
var ErrServerVersion = errors.New("the NATS server is too old")

// CheckServerVersion returns [ErrServerVersion] if the server is too old. An unparsable version is
// accepted.
func CheckServerVersion(version string) error {
	var major, minor int
	n, _ := fmt.Sscanf(version, "%d.%d", &major, &minor)
	if n == 2 && (major < minServerMajor || major == minServerMajor && minor < minServerMinor) {
		return fmt.Errorf("%w: found version %s, but effectd requires nats-server %d.%d.0 or later; upgrade every server",
			ErrServerVersion, version, minServerMajor, minServerMinor)
	}
	return nil
}
