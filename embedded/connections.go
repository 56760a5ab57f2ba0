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

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// ErrServer: the external server cannot be reached, does not know the ledger's key,
// or asks nobody for one.
var ErrServer = errors.New("the NATS server does not serve this ledger")

// ErrPayload: the external server does not take messages as long as a ledger needs them.
var ErrPayload = errors.New("the NATS server takes messages that are too short")

// leastPayload is the longest message, in bytes, that effects lead to: an entry of theirs, or
// a reply. Only a table of many users may need [natsserver.MaxPayload].
const leastPayload = 1 << 20

// connections are the node's connections: one writes the log, another answers users, so
// that no reply subject of a user can reach the log.
type connections struct {
	url      string
	server   *natsserver.Server // nil with an external server
	listener *listener          // nil without TLS of our own
	ledger   *nats.Conn
	feed     *nats.Conn // as ledger: what it carries does not hold up the log
	answer   *nats.Conn
	// dispatch opens a connection for one send to executors.
	dispatch func(context.Context, ...nats.Option) (*nats.Conn, error)
}

// connect starts the embedded server, or reaches the external one.
func connect(ctx context.Context, o Options, h *home.Home, cfg home.Config) (*connections, error) {
	if o.NATSURL != "" {
		return dialExternal(ctx, o, cfg.TLS)
	}
	return connectTo(ctx, o, h.NATSDir(), cfg)
}

// connectTo starts the embedded server on a store. It lets no user in yet.
func connectTo(ctx context.Context, o Options, store string, cfg home.Config) (*connections, error) {
	listens, err := listenerOf(cfg.TLS)
	if err != nil {
		return nil, err
	}
	host, port, err := splitListen(o.Listen)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(store, "jetstream")); err != nil {
		// The server makes an empty store here. The caller then finds no stream, and the anchor
		// says that there was one.
		o.Logger.Warn("the NATS store directory is missing", "error", err)
	}
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: store, Host: host, Port: port, UsersLater: true, TLS: listens.config(), Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	l := &connections{url: server.ClientURL(), server: server, listener: listens}
	l.dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return server.Conn(ctx, natsserver.Dispatch, opts...)
	}
	if l.ledger, err = server.Conn(ctx, natsserver.Ledger); err == nil {
		l.feed, err = server.Conn(ctx, natsserver.Ledger)
	}
	if err == nil {
		l.answer, err = server.Conn(ctx, natsserver.Answer)
	}
	if err != nil {
		return nil, errors.Join(err, l.close(ctx))
	}
	return l, nil
}

func dialExternal(ctx context.Context, o Options, t home.TLSConfig) (*connections, error) {
	var secure []nats.Option
	if t.CA != "" {
		trust, err := home.TrustFile(t.CA)
		if err != nil {
			return nil, err
		}
		secure = append(secure, nats.Secure(trust))
	}
	keys, err := home.LoadServiceKeys(o.NKeyFile)
	if err != nil {
		return nil, err
	}
	l := &connections{url: o.NATSURL}
	l.dispatch = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return natsserver.Dial(ctx, o.NATSURL, natsserver.Dispatch, keys[natsserver.Dispatch], o.Logger, slices.Concat(secure, opts)...)
	}
	if l.ledger, err = natsserver.Dial(ctx, o.NATSURL, natsserver.Ledger, keys[natsserver.Ledger], o.Logger, secure...); err == nil {
		l.feed, err = natsserver.Dial(ctx, o.NATSURL, natsserver.Ledger, keys[natsserver.Ledger], o.Logger, secure...)
	}
	if err == nil {
		l.answer, err = natsserver.Dial(ctx, o.NATSURL, natsserver.Answer, keys[natsserver.Answer], o.Logger, secure...)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrServer, err), l.close(ctx))
	}
	if err := checkServerVersion(l.ledger.ConnectedServerVersion()); err != nil {
		return nil, errors.Join(err, l.close(ctx))
	}
	return l, nil
}

// LetsIn asks the NATS server of a ledger whether it lets effectd in by the key of the options:
// [ErrServer] if it does not.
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

// isShared reports whether the server is external, so that other nodes may share the log.
func (l *connections) isShared() bool { return l.server == nil }

// replicas is the least number of copies of the log.
func (l *connections) replicas(c home.Config) int {
	if l.server != nil {
		return 1
	}
	return c.Replicas
}

// store says how the log is kept.
func (l *connections) store(s eventlog.Status) events.Store {
	if l.server != nil {
		return events.Store{Kind: events.StoreEmbedded, Replicas: s.Replicas, Sync: events.SyncAlways}
	}
	return events.Store{Kind: events.StoreExternal, Replicas: s.Replicas, Sync: events.SyncServer}
}

// takes refuses a server that takes no messages of so many bytes.
func (l *connections) takes(bytes int64) error {
	if most := l.ledger.MaxPayload(); most < bytes {
		return fmt.Errorf("%w: its max_payload is %d bytes, and the ledger needs %d: set max_payload: %d in the configuration of every server of it",
			ErrPayload, most, bytes, natsserver.MaxPayload)
	}
	return nil
}

func splitListen(listen string) (string, int, error) {
	host, text, err := net.SplitHostPort(listen)
	if err != nil {
		return "", 0, fmt.Errorf("listen: want HOST:PORT, such as 127.0.0.1:4222")
	}
	port, err := strconv.Atoi(text)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("listen: want a port of 0 to 65535")
	}
	return host, port, nil
}

// close ends the connections, then the server.
func (l *connections) close(ctx context.Context) error {
	for _, c := range []*nats.Conn{l.answer, l.feed, l.ledger} {
		if c != nil {
			c.Close()
		}
	}
	if l.server == nil {
		return nil
	}
	return l.server.Shutdown(ctx)
}

// listener is the certificate of the embedded server. A nil *listener has none.
type listener struct {
	now atomic.Pointer[home.Certificate]
}

func listenerOf(t home.TLSConfig) (*listener, error) {
	if t.Cert == "" {
		return nil, nil
	}
	l := &listener{}
	return l, l.load(t)
}

// load reads the certificate again; one that cannot be read changes nothing.
func (l *listener) load(t home.TLSConfig) error {
	if l == nil {
		return nil
	}
	c, err := t.LoadCertificate()
	if err == nil {
		l.now.Store(c)
	}
	return err
}

// config serves every new connection with the certificate of that moment.
func (l *listener) config() *tls.Config {
	if l == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return &l.now.Load().Certificate, nil
	}}
}

// Exposed reports whether users of other machines can connect to a URL without
// TLS: what they ask and are answered can be read and changed on the way.
func Exposed(natsURL string) bool {
	u, err := url.Parse(natsURL)
	if err != nil || u.Scheme == "tls" || u.Hostname() == "localhost" {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return ip == nil || !ip.IsLoopback()
}
