package natsserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Options configures the server. Zero values select the defaults.
type Options struct {
	StoreDir string // JetStream storage directory; required
	Host     string // default 127.0.0.1
	Port     int    // if 0, a free port is chosen
	// MaxStore limits the total size of all streams, in bytes. By default, only the limits of the
	// individual streams apply.
	MaxStore int64
	Users    []events.User // initial user list
	// UsersLater makes incoming user connections wait until [Server.SetUsers] is first called. They
	// must not be rejected, because a rejected client stops trying to connect.
	UsersLater bool
	TLS        *tls.Config  // if nil, TLS is off
	Logger     *slog.Logger // default slog.Default()
	// Unsynced makes the server acknowledge writes before they are fsynced. Use it only to
	// bulk-load a store, and sync the whole store before using it.
	Unsynced bool
}

const (
	defaultHost = "127.0.0.1"
	serverName  = "effectd"
	// defaultMaxStore is effectively unlimited, because each stream has its own limit. The server
	// compares this value with the sum of the stream limits, not with actual usage. If that sum
	// exceeds the value, the server rejects every stream update, even one that shrinks a stream.
	defaultMaxStore = 1 << 60
	maxMemory       = 64 << 20 // for all in-memory streams, in bytes
	startupTimeout  = 30 * time.Second

	// authTimeoutSeconds is the authentication timeout. It is long enough for clients on busy
	// machines.
	authTimeoutSeconds = 10
)

// Validate checks the options. It joins all of the problems that it finds into a single error.
func (o Options) Validate() error {
	var errs []error
	if o.StoreDir == "" {
		errs = append(errs, errors.New("store directory is required"))
	}
	if o.Port < 0 || o.Port > 65535 {
		errs = append(errs, errors.New("port must be between 0 and 65535"))
	}
	if o.MaxStore < 0 {
		errs = append(errs, errors.New("limits must not be negative"))
	}
	if err := errors.Join(append(errs, CheckUsers(o.Users))...); err != nil {
		return fmt.Errorf("nats server: %w", err)
	}
	return nil
}

// A Server is an embedded NATS server.
type Server struct {
	opts    Options
	backend any // a *backend; see "Build time" in CONTRIBUTING.md
	// true once the running server has restored its streams
	restored  atomic.Bool
	keys      map[Service]nkeys.KeyPair
	log       *slog.Logger
	serverLog *serverLogger
	port      int // port to reuse in Reopen; guarded by authenticator.mu
}

// A backend has the fields of a [Server] whose types refer to nats-server.
type backend struct {
	nats          atomic.Pointer[server.Server] // nil while stopped
	authenticator *authenticator
	stores        savedStores
}

func backendOf(s *Server) *backend { return s.backend.(*backend) }

// Start starts the server and returns once JetStream is ready. The server runs until
// [Server.Shutdown]. Start never creates a stream.
func Start(ctx context.Context, o Options) (*Server, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	s := &Server{opts: o, backend: &backend{authenticator: newAuthenticator(o.UsersLater)}, log: o.Logger}
	s.serverLog = &serverLogger{log: o.Logger, onWriteError: s.releaseUnwrittenSequence}
	if err := s.run(ctx, o.Port, o.Users); err != nil {
		return nil, err
	}
	return s, nil
}

// run builds and starts a server, and waits until it is ready.
func (s *Server) run(ctx context.Context, port int, users []events.User) error {
	if err := s.build(port, users); err != nil {
		s.stop()
		return fmt.Errorf("nats server: %w", err)
	}
	running := backendOf(s).nats.Load()
	running.SetLoggerV2(s.serverLog, s.log.Enabled(ctx, slog.LevelDebug), false, false)
	running.Start() // returns after JetStream has restored the streams
	s.BoundCaches() // before a service can connect and write
	s.restored.Store(true)
	ctx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	err := s.serverLog.fatalError()
	if err == nil {
		err = s.waitReady(ctx)
	}
	if err == nil {
		err = s.openGate(ctx)
	}
	if err != nil {
		s.stop()
		return fmt.Errorf("nats server: start: %w", err)
	}
	return nil
}

// Reopen restarts the server after a write failure, using the same store, port, users and keys. All
// connections are dropped, and the services reconnect automatically. If Reopen fails, the server
// remains stopped and the caller should retry.
func (s *Server) Reopen(ctx context.Context) error {
	auth := backendOf(s).authenticator
	auth.mu.Lock()
	defer auth.mu.Unlock()
	if running := backendOf(s).nats.Load(); running != nil {
		if at, ok := running.Addr().(*net.TCPAddr); ok {
			s.port = at.Port
		}
	}
	s.stop()
	s.serverLog.fatal.Store(nil)
	s.serverLog.stuck.Store(false)
	err := s.run(ctx, s.port, auth.users())
	if err != nil {
		s.serverLog.stuck.Store(true)
	}
	return err
}

func (o Options) withDefaults() Options {
	o.Host = cmp.Or(o.Host, defaultHost)
	o.MaxStore = cmp.Or(o.MaxStore, defaultMaxStore)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return o
}

// build creates the server, its accounts and the initial key table. It does not start listening.
func (s *Server) build(port int, users []events.User) error {
	o, so := s.opts, &server.Options{}
	if err := so.ProcessConfigString(Layout{hasPublicExports: true}.formatAccountsBlock(nil)); err != nil {
		return err
	}
	so.Host, so.Port = o.Host, port
	if port == 0 {
		so.Port = server.RANDOM_PORT
	}
	so.ServerName = serverName
	so.NoSigs = true
	so.MaxPayload = MaxPayload
	so.JetStream, so.StoreDir, so.SyncAlways = true, o.StoreDir, !o.Unsynced
	so.JetStreamMaxStore, so.JetStreamMaxMemory = o.MaxStore, maxMemory
	so.DisableJetStreamBanner = true
	so.CustomClientAuthentication, so.AlwaysEnableNonce = backendOf(s).authenticator, true
	so.AuthTimeout = authTimeoutSeconds
	so.DisableShortFirstPing = true // a slow client mistakes an early ping for a protocol error
	if o.TLS != nil {
		so.TLS, so.TLSConfig, so.TLSTimeout = true, o.TLS, authTimeoutSeconds
	}
	built, err := server.NewServer(so)
	if err != nil {
		return err
	}
	backendOf(s).nats.Store(built)
	gate, err := newConsumerGate(built, s.log)
	if err != nil {
		return err
	}
	backendOf(s).authenticator.gate.Store(gate)
	return s.initAuth(users)
}

// initAuth loads the service keys and users into the authenticator. It generates the service keys
// on the first call.
func (s *Server) initAuth(users []events.User) (err error) {
	if s.keys == nil {
		if s.keys, err = generateServiceKeys(); err != nil {
			return err
		}
	}
	built, auth := backendOf(s).nats.Load(), backendOf(s).authenticator
	auth.accounts, auth.services = map[string]*server.Account{}, map[string]*identity{}
	for _, name := range []string{LedgerAccount, UsersAccount} {
		if auth.accounts[name], err = built.LookupAccount(name); err != nil {
			return err
		}
	}
	dispatch, err := newDispatchAccount(built, auth.accounts[UsersAccount])
	if err != nil {
		return err
	}
	for svc, key := range s.keys {
		pub, err := key.PublicKey()
		if err != nil {
			return err
		}
		account, permissions := auth.accounts[svc.account()], PermissionsOfService(svc)
		switch svc {
		case Dispatch:
			account = dispatch
		case Answer: // only an embedded server wakes an idle intake
			permissions.Subscribe = append(permissions.Subscribe, wire.RequestPrefix+"*.*")
		case gateService:
			permissions = gatePermissions()
		}
		auth.services[pub] = &identity{key: key, account: account, permissions: permissions.toServerPermissions(), local: true}
	}
	_, err = auth.replaceUsers(users)
	return err
}

// generateServiceKeys generates service keys that exist only in this process.
func generateServiceKeys() (map[Service]nkeys.KeyPair, error) {
	root, err := nkeys.CreateUser()
	if err != nil {
		return nil, err
	}
	defer root.Wipe()
	seed, err := root.Seed()
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	keys, err := ServiceKeys(seed)
	if err != nil {
		return nil, err
	}
	keys[gateService], err = nkeys.CreateUser()
	return keys, err
}

// waitReady waits until clients can connect and JetStream responds to requests. It sends a real
// request, because the server reports JetStream as enabled before JetStream is able to respond.
func (s *Server) waitReady(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	if !backendOf(s).nats.Load().ReadyForConnections(time.Until(deadline)) {
		return errors.New("timed out waiting for the server to accept connections")
	}
	nc, err := s.Conn(ctx, Ledger)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if _, err := js.AccountInfo(ctx); err != nil {
		return fmt.Errorf("jetstream: %w", err)
	}
	return nil
}

// openGate starts serving the auditors' requests for shared consumers.
func (s *Server) openGate(ctx context.Context) error {
	nc, err := s.Conn(ctx, gateService)
	if err != nil {
		return err
	}
	return backendOf(s).authenticator.gate.Load().open(ctx, nc)
}

// ClientURL returns the URL that clients connect to.
//
//go:noinline
func (s *Server) ClientURL() string { return backendOf(s).nats.Load().ClientURL() }

// Stuck reports whether a write to the store has failed. The server then rejects all writes until
// [Server.Reopen], even if space becomes available.
func (s *Server) Stuck() bool { return s.serverLog.stuck.Load() }

func (s *Server) stop() {
	s.restored.Store(false)
	if gate := backendOf(s).authenticator.gate.Load(); gate != nil {
		gate.close()
	}
	if running := backendOf(s).nats.Swap(nil); running != nil {
		running.Shutdown()
		running.WaitForShutdown()
	}
}

// Shutdown stops the server and waits until it has stopped or ctx is done. Close the connections
// first, because in-flight messages are dropped. It is safe to call Shutdown again.
func (s *Server) Shutdown(ctx context.Context) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.stop()
	}()
	select {
	case <-stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("nats server: shutdown: %w", context.Cause(ctx))
	}
}
