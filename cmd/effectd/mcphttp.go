package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/client/mcp"
)

// httpFlags are about serving agents by HTTP.
type httpFlags struct {
	HTTP         string `name:"http" placeholder:"HOST:PORT" help:"Serve by streamable HTTP, at /mcp, instead of standard input and output. Where others than this machine can connect it needs the node's TLS."`
	TokenFile    string `name:"token-file" type:"path" placeholder:"FILE" help:"File with the bearer token that agents show; it is made if it is missing."`
	OpenLoopback bool   `name:"open-loopback" help:"Serve without a token, for tests: every program on this machine can then spend the task's budget."`
}

// check refuses flags that do not go together.
func (f *httpFlags) check() error {
	host, _, err := net.SplitHostPort(f.HTTP)
	switch {
	case f.HTTP == "" && (f.TokenFile != "" || f.OpenLoopback):
		return clierr.Usage("--token-file and --open-loopback are for --http", "without --http the server speaks on standard input and output, to the program alone that started it")
	case f.HTTP == "":
		return nil
	case err != nil:
		return clierr.Usage("--http: "+err.Error(), "for example --http 127.0.0.1:8233")
	case f.OpenLoopback && !loopback(host):
		return clierr.Usage("--open-loopback needs a loopback address: "+host+" can be reached by others, who could spend the task's budget", "use --token-file FILE")
	case f.OpenLoopback == (f.TokenFile != ""):
		return clierr.Usage("--http needs either a token or none", "name a file for it: --token-file FILE; or, for a test, --open-loopback")
	}
	return nil
}

// loopback reports whether only this machine can connect to a host.
func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// serve serves agents by HTTP until the command is ended.
func (c *mcpCmd) serve(e *env, server *mcp.Server, who connect.Identity) error {
	host, _, _ := net.SplitHostPort(c.HTTP)
	hosts, scheme, name := []string{"localhost", "127.0.0.1", "::1", strings.ToLower(host)}, "http", host
	var secure *tls.Config
	if !loopback(host) {
		certificate, err := c.certificate(who)
		if err != nil {
			return err
		}
		hosts, scheme, name = append(certificate.Leaf.DNSNames, hosts...), "https", certificate.Name
		for _, ip := range certificate.Leaf.IPAddresses {
			hosts = append(hosts, ip.String())
		}
		secure = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			now, err := c.certificate(who) // it is renewed while agents are served
			if err != nil {
				return nil, err
			}
			return &now.Certificate, nil
		}}
	}
	token := ""
	if c.OpenLoopback {
		e.note("effectd: served without a token: every program on this machine can spend the budget of %s", c.Task)
	} else {
		var err error
		if token, err = home.Token(c.TokenFile); err != nil {
			return fmt.Errorf("the token of agents: %w", err)
		}
	}
	listener, err := net.Listen("tcp", c.HTTP)
	if err != nil {
		return clierr.Hint(fmt.Errorf("serve agents: %w", err), "with port 0 a free one is found, and printed")
	}
	if secure != nil {
		listener = tls.NewListener(listener, secure)
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	e.agentsReady(scheme + "://" + net.JoinHostPort(name, port) + mcp.Path)
	return serveHTTP(e.ctx, listener, server, server.HTTP(token, hosts...))
}

// certificate is that of the node, for who may connect from elsewhere.
func (c *mcpCmd) certificate(who connect.Identity) (*home.Certificate, error) {
	elsewhere := errors.New("--http: others than this machine can connect there, so that needs TLS")
	if who.Dir == "" {
		return nil, clierr.Hint(elsewhere, "listen on 127.0.0.1, or run it beside the node, with --data")
	}
	h, err := home.Open(who.Dir, "")
	if err != nil {
		return nil, err
	}
	node, err := connect.Node(h)
	if err == nil {
		h, err = home.Open(who.Dir, node.Config)
	}
	if err != nil && !errors.Is(err, connect.ErrNotRunning) {
		return nil, err
	}
	config, err := h.LoadConfig()
	if err != nil {
		return nil, err
	}
	if config.TLS.Cert == "" {
		return nil, clierr.Hint(elsewhere, "set tls in %s, or listen on 127.0.0.1", h.ConfigFile())
	}
	return config.TLS.LoadCertificate()
}

// serveHTTP serves until ctx ends. What is under way then has a moment to end.
func serveHTTP(ctx context.Context, l net.Listener, server *mcp.Server, routes http.Handler) error {
	web := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve agents: %w", err)
		}
		return nil
	})
	all.Go(func() error {
		server.Follow(ctx)
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), mcp.AnswerWithin)
		defer cancel()
		if web.Shutdown(last) != nil { // streams that clients keep open do not end by themselves
			return web.Close()
		}
		return nil
	})
	return all.Wait()
}
