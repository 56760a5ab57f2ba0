package natsserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
)

// Conn opens an in-process connection for a service. The caller must close it.
func (s *Server) Conn(ctx context.Context, svc Service, opts ...nats.Option) (*nats.Conn, error) {
	key, known := s.keys[svc]
	if !known {
		return nil, fmt.Errorf("nats connection: unknown service %q", svc)
	}
	return dial(ctx, "", svc, key, s.log, append([]nats.Option{nats.InProcessServer(s)}, opts...))
}

// InProcessConn implements [nats.InProcessConnProvider]. Clients also call it to reconnect after
// [Server.Reopen] has restarted the server.
//
// It fails until the streams have been restored. Unlike the TCP listener, the server would accept
// the connection earlier and report the log as missing, so the ledger would stop trusting it.
func (s *Server) InProcessConn() (net.Conn, error) {
	if running := backendOf(s).nats.Load(); running != nil && s.restored.Load() {
		return running.InProcessConn()
	}
	return nil, errors.New("the NATS server is not running")
}

// pingInterval lets a node replace, after three intervals, a connection that a firewall has forgotten.
const pingInterval = 8 * time.Second

// Dial connects a service to an external NATS server. The caller must close the connection.
func Dial(ctx context.Context, url string, svc Service, key nkeys.KeyPair, log *slog.Logger, opts ...nats.Option) (*nats.Conn, error) {
	return dial(ctx, url, svc, key, log, append([]nats.Option{nats.PingInterval(pingInterval)}, opts...))
}

// Credentials returns a [Dial] option that authenticates with the key's JWT, which it reads from a
// credentials file. It returns an error if the file does not contain a JWT for the key.
//
// The file is read again on each connection attempt. If the JWT is missing at that point, which can
// happen while the ledger's key is being rotated, the previous JWT is used.
func Credentials(file string, key nkeys.KeyPair) (nats.Option, error) {
	public, err := key.PublicKey()
	if err != nil {
		return nil, err
	}
	first, err := natsconn.ReadJWT(file, public)
	if err != nil {
		return nil, err
	}
	var latest atomic.Pointer[string]
	latest.Store(&first)
	return func(o *nats.Options) error {
		o.Nkey = ""
		return nats.UserJWT(func() (string, error) {
			if jwt, err := natsconn.ReadJWT(file, public); err == nil {
				latest.Store(&jwt)
			}
			return *latest.Load(), nil
		}, key.Sign)(o)
	}, nil
}

// dial opens a connection that uses the service's own inbox prefix. It disables the reconnect
// buffer, because a message that could not be sent must never be sent later (see specification
// section 8).
func dial(ctx context.Context, url string, svc Service, key nkeys.KeyPair, log *slog.Logger, extra []nats.Option) (*nats.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("nats connection: service %s: %w", svc, err)
	}
	pub, err := key.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("nats connection: service %s: %w", svc, err)
	}
	log = log.With("service", string(svc))
	opts := []nats.Option{
		nats.Nkey(pub, key.Sign),
		nats.Name("effectd " + string(svc)),
		nats.CustomInboxPrefix(serviceInbox(svc)),
		nats.ReconnectBufSize(-1),
		nats.MaxReconnects(-1),
		nats.ReconnectWait(100 * time.Millisecond),
		nats.IgnoreAuthErrorAbort(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { log.Error("nats connection error", "err", err) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err != nil {
				log.Warn("nats connection lost", "err", err)
			}
		}),
	}
	if deadline, ok := ctx.Deadline(); ok {
		opts = append(opts, nats.Timeout(time.Until(deadline)))
	}
	opts = append(opts, extra...)
	nc, err := client.Connect(func() (*nats.Conn, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return nats.Connect(url, opts...)
	})
	if err != nil {
		return nil, fmt.Errorf("nats connection: service %s: %w", svc, err)
	}
	return nc, nil
}
