package embedded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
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

// minMaxPayload is the smallest `max_payload` setting, in bytes, that a NATS server must have. It
// fits the largest entry or reply that an effect can produce. Only a long user list can require the
// larger [natsserver.MaxPayload].
const minMaxPayload = 1 << 20

// connections contains the node's NATS connections. Log traffic and replies to users go over
// separate connections, so that a user cannot write to the log by choosing a reply subject.
type connections struct {
	url      string
	settings natsconn.Settings  // external server settings, with absolute paths
	server   *natsserver.Server // nil if the server is external
	cert     *serverCert        // nil unless the embedded server uses TLS
	// publicKey is the key with which the ledger connects to an external server.
	publicKey string
	ledger    *nats.Conn
	// feed connects as the same user as the ledger connection. It is separate so that feed traffic
	// cannot delay the log.
	feed    *nats.Conn
	replies *nats.Conn
	// dispatch opens a dedicated connection for sending one effect to executors.
	dispatch func(context.Context, ...nats.Option) (*nats.Conn, error)
}

// connect starts the embedded server, or dials the external server.
func connect(ctx context.Context, o Options, h *home.Home, cfg home.Config) (*connections, error) {
	if o.NATSURL != "" {
		return dialExternal(ctx, o, cfg.TLS)
	}
	return startEmbedded(ctx, o, h.NATSDir(), cfg)
}

// startEmbedded starts the embedded NATS server on the given store directory. No user is authorized
// yet, so user connections wait until the user list has been loaded.
func startEmbedded(ctx context.Context, o Options, store string, cfg home.Config) (*connections, error) {
	cert, err := loadServerCert(cfg.TLS)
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
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: store, Host: host, Port: port, UsersLater: true, TLS: cert.config(), Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	l := &connections{url: server.ClientURL(), server: server, cert: cert}
	l.dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return server.Conn(ctx, natsserver.Dispatch, opts...)
	}
	if l.ledger, err = server.Conn(ctx, natsserver.Ledger); err == nil {
		l.feed, err = server.Conn(ctx, natsserver.Ledger)
	}
	if err == nil {
		l.replies, err = server.Conn(ctx, natsserver.Answer)
	}
	if err != nil {
		return nil, errors.Join(err, l.close(ctx))
	}
	return l, nil
}

func dialExternal(ctx context.Context, o Options, t home.TLSConfig) (*connections, error) {
	l := &connections{url: o.NATSURL, settings: o.NATS.Or(natsconn.Settings{CA: t.CA})}
	for _, file := range []*string{&l.settings.Creds, &l.settings.CA, &l.settings.Cert, &l.settings.Key} {
		if abs, err := filepath.Abs(*file); err == nil && *file != "" {
			*file = abs
		}
	}
	if _, err := l.settings.TLS(nil); err != nil {
		return nil, err
	}
	keys, err := home.LoadServiceKeys(o.NKeyFile)
	if err != nil {
		return nil, err
	}
	if l.publicKey, err = keys[natsserver.Ledger].PublicKey(); err != nil {
		return nil, err
	}
	options := map[natsserver.Service][]nats.Option{}
	for _, s := range natsserver.Services() {
		options[s] = []nats.Option{l.settings.TLSOption()}
		if l.settings.Creds != "" {
			creds, err := natsserver.Credentials(l.settings.Creds, keys[s])
			if err != nil {
				return nil, fmt.Errorf("load the credentials for the node's %s connection: %w", s, err)
			}
			options[s] = append(options[s], creds)
		}
	}
	dial := func(ctx context.Context, s natsserver.Service, more ...nats.Option) (*nats.Conn, error) {
		return natsserver.Dial(ctx, o.NATSURL, s, keys[s], o.Logger, slices.Concat(options[s], more)...)
	}
	l.dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return dial(ctx, natsserver.Dispatch, opts...)
	}
	if l.ledger, err = dial(ctx, natsserver.Ledger); err == nil {
		l.feed, err = dial(ctx, natsserver.Ledger)
	}
	if err == nil {
		l.replies, err = dial(ctx, natsserver.Answer)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrServer, err), l.close(ctx))
	}
	if err := checkServerVersion(l.ledger.ConnectedServerVersion()); err != nil {
		return nil, errors.Join(err, l.close(ctx))
	}
	return l, nil
}

// LetsIn checks that the ledger's NATS server accepts the key in o. It returns [ErrServer] if the
// server does not.
func LetsIn(ctx context.Context, o Options) error {
	o = o.withDefaults()
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return err
	}
	c, err := h.LoadConfig()
	if err != nil {
		return err
	}
	l, err := dialExternal(ctx, o, c.TLS)
	if err != nil {
		return err
	}
	return l.close(ctx)
}

// jetStream returns the JetStream API on the ledger's connection.
func (c *connections) jetStream() (jetstream.JetStream, error) {
	return natsconn.JetStream(c.ledger, c.settings.Domain)
}

// isShared reports whether the NATS server is external, in which case other nodes might be using
// the same log.
func (c *connections) isShared() bool { return c.server == nil }

// replicas returns the minimum number of replicas that the log's stream must have.
func (c *connections) replicas(cfg home.Config) int {
	if c.server != nil {
		return 1
	}
	return cfg.Replicas
}

// describeStore describes how the log is stored.
func (c *connections) describeStore(s eventlog.Status) events.Store {
	if c.server != nil {
		return events.Store{Kind: events.StoreEmbedded, Replicas: s.Replicas, Sync: events.SyncAlways}
	}
	return events.Store{Kind: events.StoreExternal, Replicas: s.Replicas, Sync: events.SyncServer}
}

// checkMaxPayload returns [ErrPayload] if the server rejects messages of the given size.
func (c *connections) checkMaxPayload(bytes int64) error {
	if maxBytes := c.ledger.MaxPayload(); maxBytes < bytes {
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

// close closes the connections, and then shuts down the embedded server.
func (c *connections) close(ctx context.Context) error {
	for _, conn := range []*nats.Conn{c.replies, c.feed, c.ledger} {
		if conn != nil {
			conn.Close()
		}
	}
	if c.server == nil {
		return nil
	}
	return c.server.Shutdown(ctx)
}

// A serverCert holds the certificate of the embedded server. A nil *serverCert means no TLS.
type serverCert struct {
	current atomic.Pointer[home.Certificate]
}

func loadServerCert(t home.TLSConfig) (*serverCert, error) {
	if t.Cert == "" {
		return nil, nil
	}
	l := &serverCert{}
	return l, l.load(t)
}

// load reloads the certificate. If that fails, the previous certificate stays in use.
func (sc *serverCert) load(t home.TLSConfig) error {
	if sc == nil {
		return nil
	}
	c, err := t.LoadCertificate()
	if err == nil {
		sc.current.Store(c)
	}
	return err
}

// config returns a TLS configuration that serves each new connection with the current certificate.
func (sc *serverCert) config() *tls.Config {
	if sc == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return &sc.current.Load().Certificate, nil
	}}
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
