// Package listener opens a node's HTTP addresses, and decides what each of them serves: health checks,
// metrics, the console, the HTTP API and webhooks. The console and the API are never offered to other
// machines without TLS, unless a declared proxy terminates it for the API.
package listener

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
)

// A Set has the HTTP listeners of a node. Set its first fields, and then call [Set.Start].
type Set struct {
	Dir         *site.Directory
	Connections *site.Connections
	Monitor     *monitor.Monitor
	State       func() *aggregate.State
	Unready     func() []string // returns why the node is not ready
	Findings    http.HandlerFunc
	// APIRoutes returns new handlers for a listener that serves the API, keyed by URL pattern. They
	// bypass the console's session and origin checks, so each must authenticate requests itself.
	APIRoutes func() map[string]http.Handler
	Console   console.Node
	Lookup    func(context.Context) replay.Lookup

	// Start sets the URLs. Each is empty if the node does not serve it.
	ConsoleURL      string // the URL that users open
	LocalConsoleURL string // the URL to use from this machine
	APIURL          string

	// servedConsoleURL holds ConsoleURL for requests, which may arrive before it is set.
	servedConsoleURL atomic.Pointer[string]
	servers          []*web.Server
	cert             atomic.Pointer[site.ServerCert] // nil unless the API or the console uses TLS and the NATS server is external
}

// Start starts the HTTP servers for health checks, metrics, the console and the API.
func (l *Set) Start() error {
	d := l.Dir
	var plain []string // what other machines can reach without TLS
	if l.Connections.Server != nil && site.Exposed(l.Connections.URL) {
		plain = append(plain, "requests and replies on "+d.Options.Listen)
	}
	for _, address := range []string{d.Options.Console, d.Options.Metrics} {
		if address == "" {
			continue
		}
		c := web.Config{Listen: address, AnyPort: d.Options.ConsoleAnyPort && address == d.Options.Console,
			TokenFile: d.Home.MetricsTokenFile(), Logger: d.Options.Logger}
		exposed := site.Exposed("http://" + address)
		if exposed {
			// The files may be only on the external NATS servers, whose configuration "tls" also describes.
			if err := l.loadWebCert(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("listen on %s: %w", address, err)
			}
			c.TLS = l.Certificate().Config()
		}
		if exposed && c.TLS == nil {
			plain = append(plain, "the metrics and their token on "+address)
		}
		s, err := web.Start(c)
		if err != nil {
			return err
		}
		d.OnRelease(s.Stop)
		l.servers = append(l.servers, s)
		s.Health(l.Unready)
		s.Handle("GET /metrics", s.OnlyWithToken(l.Monitor.Handler()))
		s.Handle("GET /findings", s.OnlyWithToken(l.Findings))
		if address == d.Options.Console && len(l.servers) == 1 {
			l.mountAPI(s, exposed && c.TLS == nil)
			if err := l.serveConsole(s, exposed && c.TLS == nil); err != nil {
				return err
			}
		}
	}
	if len(plain) > 0 && !d.Config.TLS.AllowPlaintext {
		message := "the node listens beyond loopback without TLS, so the network can read and modify " + strings.Join(plain, ", and ") +
			`; listen on 127.0.0.1, or set "tls: {cert: FILE, key: FILE}" in effectd.yaml; if the network itself is private, set "tls: {allow_plaintext: true}"`
		d.Options.Logger.Warn(message)
		l.Monitor.Raise(monitor.Problem{Check: "plaintext", Warning: true, Message: message})
	}
	return l.serveAPI()
}

// MetricsURL returns the URL of the Prometheus metrics, or "" if they are not served.
func (l *Set) MetricsURL() string {
	if len(l.servers) == 0 {
		return ""
	}
	return l.servers[len(l.servers)-1].URL() + "/metrics"
}

// AwaitDirectory blocks while a command has requested the data directory. Meanwhile it answers
// health checks, because a kubelet would otherwise kill the container, and the command with it.
func AwaitDirectory(ctx context.Context, o site.Options) error {
	if !site.IsRequested(o.Data) {
		return nil
	}
	const reason = "waiting for a command, such as effectd recover, that is using the data directory"
	o.Logger.Info(reason)
	for _, address := range []string{o.Console, o.Metrics, o.API} {
		if address == "" {
			continue
		}
		s, err := startHealthServer(o, address)
		if err != nil {
			o.Logger.Warn("cannot answer health checks while waiting", "address", address, "error", err)
			continue
		}
		defer func() { _ = s.Stop(context.WithoutCancel(ctx)) }() // the node reports an address that is still in use
		s.Health(func() []string { return []string{reason} })
	}
	for site.IsRequested(o.Data) {
		if !wait.For(ctx, site.RequestPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// startHealthServer listens on one of a node's addresses, with TLS if the node would use it there.
func startHealthServer(o site.Options, address string) (*web.Server, error) {
	d, err := site.ReadDirectory(o)
	if err != nil {
		return nil, err
	}
	c := web.Config{Listen: address, TokenFile: d.Home.MetricsTokenFile(), Logger: o.Logger}
	if site.Exposed("http://" + address) {
		if cert, err := site.LoadServerCert(d.Config.TLS); err == nil {
			c.TLS = cert.Config()
		} else if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return web.Start(c)
}
