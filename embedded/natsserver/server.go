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
)

// Options is how the server is run. Zero means default.
type Options struct {
	StoreDir   string        // required: streams are kept below it
	Host       string        // default 127.0.0.1
	Port       int           // 0 picks a free one
	ServerName string        // default effectd
	MaxStore   int64         // bytes of all streams together, default as much as each may have
	MaxMemory  int64         // bytes of memory streams, default 64 MiB
	Users      []events.User // who may connect at first
	// whoever connects waits for the first SetUsers; clients take a refusal for the last word
	UsersLater bool
	TLS        *tls.Config   // nil: none
	Logger     *slog.Logger  // default slog.Default()
	ReadyIn    time.Duration // longest time to become ready, default 30 s
	// Unsynced acknowledges before the data is on disk: for filling a store that is
	// synced as a whole before it is used.
	Unsynced bool
}

const (
	defaultHost = "127.0.0.1"
	defaultName = "effectd"
	// defaultMaxStore is no limit: each stream has its own. The server compares it with what
	// the streams may have, not with what they hold, and refuses every change of a stream
	// above it, one that makes it smaller too.
	defaultMaxStore  = 1 << 60
	defaultMaxMemory = 64 << 20
	defaultReadyIn   = 30 * time.Second

	// shakeHands is how many seconds a client may take to say who it is: its machine
	// may be busy.
	shakeHands = 10
)

// Validate reports every fault at once.
func (o Options) Validate() error {
	var faults []error
	if o.StoreDir == "" {
		faults = append(faults, errors.New("store directory: missing"))
	}
	if o.Port < 0 || o.Port > 65535 {
		faults = append(faults, errors.New("port: want 0 to 65535"))
	}
	if o.MaxStore < 0 || o.MaxMemory < 0 || o.ReadyIn < 0 {
		faults = append(faults, errors.New("limits: negative"))
	}
	if err := CheckUsers(o.Users); err != nil {
		faults = append(faults, err)
	}
	if len(faults) > 0 {
		return fmt.Errorf("nats server: %w", errors.Join(faults...))
	}
	return nil
}

// Server is the NATS server in this process.
type Server struct {
	opts          Options
	nats          atomic.Pointer[server.Server] // nil while none runs
	authenticator *authenticator
	keys          map[Service]nkeys.KeyPair
	log           *slog.Logger
	said          *serverLog
	port          int // that it had when it was last reopened; under authenticator.mu
}

// Start runs the server until [Server.Shutdown] and returns when JetStream
// answers. It never creates a stream.
func Start(ctx context.Context, o Options) (*Server, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	s := &Server{opts: o, authenticator: newAuthenticator(o.UsersLater), log: o.Logger, said: &serverLog{log: o.Logger}}
	if err := s.run(ctx, o.Port, o.Users); err != nil {
		return nil, err
	}
	return s, nil
}

// run builds and starts a server, and returns when it answers.
func (s *Server) run(ctx context.Context, port int, users []events.User) error {
	if err := s.build(port, users); err != nil {
		s.stop()
		return fmt.Errorf("nats server: %w", err)
	}
	running := s.nats.Load()
	running.SetLoggerV2(s.said, s.log.Enabled(ctx, slog.LevelDebug), false, false)
	running.Start()
	ctx, cancel := context.WithTimeout(ctx, s.opts.ReadyIn)
	defer cancel()
	err := s.said.err()
	if err == nil {
		err = s.ready(ctx)
	}
	if err != nil {
		s.stop()
		return fmt.Errorf("nats server: start: %w", err)
	}
	s.BoundCaches()
	return nil
}

// Reopen has the server begin again on its store, after a write has failed: the same port,
// users and keys. Every connection is lost, and those of services come back by themselves.
// After an error no server runs; call it again.
func (s *Server) Reopen(ctx context.Context) error {
	s.authenticator.mu.Lock()
	defer s.authenticator.mu.Unlock()
	if running := s.nats.Load(); running != nil {
		if at, ok := running.Addr().(*net.TCPAddr); ok {
			s.port = at.Port
		}
	}
	s.stop()
	s.said.fatal.Store(nil)
	s.said.stuck.Store(false)
	err := s.run(ctx, s.port, s.authenticator.users())
	if err != nil {
		s.said.stuck.Store(true)
	}
	return err
}

func (o Options) withDefaults() Options {
	o.Host = cmp.Or(o.Host, defaultHost)
	o.ServerName = cmp.Or(o.ServerName, defaultName)
	o.MaxStore = cmp.Or(o.MaxStore, defaultMaxStore)
	o.MaxMemory = cmp.Or(o.MaxMemory, defaultMaxMemory)
	o.ReadyIn = cmp.Or(o.ReadyIn, defaultReadyIn)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return o
}

// build makes the server, its accounts and the first table; nothing listens yet.
func (s *Server) build(port int, users []events.User) error {
	o, so := s.opts, &server.Options{}
	if err := so.ProcessConfigString(accountsText(nil)); err != nil {
		return err
	}
	so.Host, so.Port = o.Host, port
	if port == 0 {
		so.Port = server.RANDOM_PORT
	}
	so.ServerName = o.ServerName
	so.NoSigs = true
	so.MaxPayload = MaxPayload
	so.JetStream, so.StoreDir, so.SyncAlways = true, o.StoreDir, !o.Unsynced
	so.JetStreamMaxStore, so.JetStreamMaxMemory = o.MaxStore, o.MaxMemory
	so.DisableJetStreamBanner = true
	so.CustomClientAuthentication, so.AlwaysEnableNonce = s.authenticator, true
	so.AuthTimeout = shakeHands
	so.DisableShortFirstPing = true // who is slow to connect takes it for an error
	if o.TLS != nil {
		so.TLS, so.TLSConfig, so.TLSTimeout = true, o.TLS, shakeHands
	}
	built, err := server.NewServer(so)
	if err != nil {
		return err
	}
	s.nats.Store(built)
	return s.admit(built, users)
}

// admit fills the authenticator: fresh keys for the services, if they have none yet, and the users.
func (s *Server) admit(built *server.Server, users []events.User) (err error) {
	if s.keys == nil {
		if s.keys, err = freshKeys(); err != nil {
			return err
		}
	}
	s.authenticator.accounts, s.authenticator.services = map[string]*server.Account{}, map[string]*identity{}
	for _, name := range []string{LedgerAccount, UsersAccount} {
		if s.authenticator.accounts[name], err = built.LookupAccount(name); err != nil {
			return err
		}
	}
	for svc, key := range s.keys {
		pub, err := key.PublicKey()
		if err != nil {
			return err
		}
		s.authenticator.services[pub] = &identity{key: key, account: s.authenticator.accounts[svc.account()],
			permissions: PermissionsOfService(svc).enforced(), local: true}
	}
	_, err = s.authenticator.set(users)
	return err
}

// freshKeys are those of services that nobody else has to know.
func freshKeys() (map[Service]nkeys.KeyPair, error) {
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
	return ServiceKeys(seed)
}

// ready waits until clients can connect and JetStream answers: the server calls
// it enabled before that.
func (s *Server) ready(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	if !s.nats.Load().ReadyForConnections(time.Until(deadline)) {
		return errors.New("not ready for connections in time")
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

// ClientURL is where clients connect.
func (s *Server) ClientURL() string { return s.nats.Load().ClientURL() }

// Stuck reports whether a write to the store has failed. The server remembers that and
// writes no more until [Server.Reopen], whatever room there is by then.
func (s *Server) Stuck() bool { return s.said.stuck.Load() }

func (s *Server) stop() {
	if running := s.nats.Swap(nil); running != nil {
		running.Shutdown()
		running.WaitForShutdown()
	}
}

// Shutdown stops the server and waits for it, or for ctx. Close the connections
// first: what is in flight is dropped. Calling it again waits again.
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
