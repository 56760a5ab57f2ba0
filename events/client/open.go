package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// Config specifies which ledger to connect to, and as which user. There are three ways to connect:
//   - To connect over NATS, set URL and KeyFile.
//   - To connect to a node on this machine, set Data.
//   - To use the HTTP API, set APIURL and either Token or TokenFile.
type Config struct {
	URL string // NATS server URL, or a comma-separated list
	// KeyFile is the path to the user's nkey seed, written by `effectd init` or `effectd user add`.
	KeyFile string
	// CredsFile is the path of the user's credentials file, for a server in operator mode. If the
	// file contains the seed, KeyFile is not needed.
	CredsFile string
	// User is TENANT/NAME, or just NAME for the "main" tenant. It defaults to the base name of
	// KeyFile or CredsFile.
	User string

	// Data is the data directory of a node running on this machine. It provides the defaults for
	// URL, KeyFile, CredsFile and TLS.
	Data string

	// TLS configures verification of the server's certificate. If it is nil and the server requires
	// TLS, the system roots are used.
	TLS *tls.Config
	// TLSCA, TLSCert and TLSKey are the paths of PEM files that contain the root CAs, the client
	// certificate and the client key. They take precedence over TLS. Like KeyFile and CredsFile,
	// the files are reread on each reconnect to NATS.
	TLSCA, TLSCert, TLSKey string
	// Options are additional options for the NATS connection.
	Options []nats.Option

	// APIURL is a node's `api_url`. If it is set, the client uses the HTTP API instead of NATS, and
	// acts as the user who owns the token.
	APIURL string
	// CurrentAPIURL, if set, replaces APIURL before each request, to follow a node whose address can
	// change. If it fails, the request is not sent, and its error matches [ErrUnreachable].
	CurrentAPIURL func() (string, error)
	// Token is a bearer token created by `effectd user token`. Alternatively, TokenFile is the path
	// of a file that contains the token. The file is read for each request, so you can replace the
	// token at any time.
	Token, TokenFile string
}

// defaultTenant is used when Config.User does not specify a tenant.
const defaultTenant = "main"

// Open connects to a ledger. It fails immediately if the server is unreachable. Once connected, the
// client reconnects automatically until Close is called. A client of the HTTP API connects only
// when it sends a request.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	files := natsconn.Settings{CA: cfg.TLSCA, Cert: cfg.TLSCert, Key: cfg.TLSKey}
	if cfg.APIURL != "" {
		var err error
		if cfg.TLS, err = files.TLS(cfg.TLS); err != nil {
			return nil, fmt.Errorf("open: %w", err)
		}
		return newHTTPAPIClient(cfg)
	}
	tenant, name, err := cfg.parseUser()
	if err != nil {
		return nil, fmt.Errorf("open: %w", err)
	}
	follow, trust := cfg.Data != "" && cfg.URL == "", cfg.TLS == nil
	if cfg.Data != "" {
		if err := cfg.fillFromDataDir(tenant, name); err != nil {
			return nil, fmt.Errorf("open: %w", err)
		}
	}
	if cfg.URL == "" {
		return nil, errors.New("open: no ledger specified; set Config.Data, or set both Config.URL and Config.KeyFile")
	}
	options := []nats.Option{nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.ReconnectWait(200 * time.Millisecond), nats.ReconnectJitter(200*time.Millisecond, 200*time.Millisecond)}
	if cfg.TLS != nil {
		options = append(options, nats.Secure(cfg.TLS))
	}
	options = append(options, files.TLSOption())
	if follow {
		options = append(options, FollowNode(cfg.Data, trust))
	}
	c, err := dialContext(ctx, func() (*Client, error) {
		return DialCreds(cfg.URL, cfg.CredsFile, cfg.KeyFile, tenant, name, append(options, cfg.Options...)...)
	})
	if errors.Is(err, nats.ErrNoServers) {
		return nil, fmt.Errorf("open: %w: cannot reach a NATS server at %s; start the node (effectd serve) or correct the URL", ErrUnreachable, cfg.URL)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s as %s: %w", cfg.URL, events.ActorOf(tenant, name), err)
	}
	return c, nil
}

// dialContext calls dial but returns early if ctx is done. If dial succeeds after that, the client
// is closed.
func dialContext(ctx context.Context, dial func() (*Client, error)) (*Client, error) {
	type dialled struct {
		client *Client
		err    error
	}
	done := make(chan dialled, 1)
	go func() {
		c, err := dial()
		done <- dialled{c, err}
	}()
	select {
	case d := <-done:
		return d.client, d.err
	case <-ctx.Done():
		go func() {
			if d := <-done; d.err == nil {
				d.client.Close()
			}
		}()
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, context.Cause(ctx))
	}
}

// parseUser returns the configured tenant and principal.
func (c *Config) parseUser() (events.Tenant, events.Principal, error) {
	tenant, name, both := strings.Cut(c.User, "/")
	if !both {
		tenant, name = defaultTenant, c.User
	}
	if file := cmp.Or(c.KeyFile, c.CredsFile); name == "" && file != "" {
		name = strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
	}
	if name == "" {
		return "", "", errors.New("no user specified; set Config.User")
	}
	for field, token := range map[string]string{"the tenant": tenant, "the user": name} {
		if refusal := wire.CheckToken(field, token); refusal != nil {
			return "", "", fmt.Errorf("%s %q: %s", field, token, refusal.Message)
		}
	}
	return events.Tenant(tenant), events.Principal(name), nil
}
