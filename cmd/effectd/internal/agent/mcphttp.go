package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
	"github.com/effectd/effectd/embedded/home"
)

// httpFlags configure the MCP server's HTTP transport.
type httpFlags struct {
	HTTP         string `name:"http" placeholder:"HOST:PORT" help:"Serve the Streamable HTTP transport at /mcp on this address, instead of using standard input and output. To use a non-loopback address, you must configure TLS for the node."`
	TokenFile    string `name:"token-file" type:"path" placeholder:"FILE" help:"File with the bearer token that agents must send. If the file does not exist, it is created with a new token."`
	OpenLoopback bool   `name:"open-loopback" help:"Do not require a token. Use this only for testing, because any program on this machine can then spend the task's budget."`
}

// check rejects invalid combinations of flags.
func (f *httpFlags) check() error {
	host, _, err := net.SplitHostPort(f.HTTP)
	switch {
	case f.HTTP == "" && (f.TokenFile != "" || f.OpenLoopback):
		return clierr.Usage("--token-file and --open-loopback require --http", "add --http, or omit these flags; the stdio "+
			"transport does not require a token")
	case f.HTTP == "":
		return nil
	case err != nil:
		return clierr.Usage("--http: "+err.Error(), "specify a host and a port, such as --http 127.0.0.1:8233")
	case f.OpenLoopback && !cli.IsLoopback(host):
		return clierr.Usage("--open-loopback requires a loopback address; otherwise, other machines could connect to "+host+" and spend the task's budget", "use --token-file FILE")
	case f.OpenLoopback == (f.TokenFile != ""):
		return clierr.Usage("--http requires exactly one of --token-file and --open-loopback", "use --token-file FILE, or use "+
			"--open-loopback if you are only testing")
	}
	return nil
}

// serve runs the MCP server over HTTP until the command is canceled.
func (c *MCPCmd) serve(e *cli.Env, server *mcpserver.Server, who connect.Identity) error {
	host, _, _ := net.SplitHostPort(c.HTTP)
	hosts, scheme, name := []string{"localhost", "127.0.0.1", "::1", strings.ToLower(host)}, "http", host
	var secure *tls.Config
	if !cli.IsLoopback(host) {
		certificate, err := c.loadCertificate(who)
		if err != nil {
			return err
		}
		hosts, scheme, name = append(certificate.Leaf.DNSNames, hosts...), "https", certificate.Name
		for _, ip := range certificate.Leaf.IPAddresses {
			hosts = append(hosts, ip.String())
		}
		var current atomic.Pointer[home.Certificate]
		current.Store(certificate)
		secure = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			// The certificate may have been renewed. Until both files are complete, the previous one is served.
			if renewed, err := c.loadCertificate(who); err == nil {
				current.Store(renewed)
			}
			return &current.Load().Certificate, nil
		}}
	}
	token := ""
	if c.OpenLoopback {
		e.Note("effectd: serving without a token; any program on this machine can spend the budget of task %s", c.Task)
	} else {
		var err error
		if token, err = home.Token(c.TokenFile); err != nil {
			return fmt.Errorf("load the bearer token: %w", err)
		}
	}
	listener, err := net.Listen("tcp", c.HTTP)
	if err != nil {
		return clierr.Hint(fmt.Errorf("serve agents: %w", err), "use port 0 to pick a free port automatically")
	}
	if secure != nil {
		listener = tls.NewListener(listener, secure)
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	printMCPReady(e, scheme+"://"+net.JoinHostPort(name, port)+mcpserver.Path)
	return serveHTTP(e.Ctx, listener, server, server.HTTP(token, hosts...))
}

// loadCertificate loads the node's TLS certificate, for listening on a non-loopback address.
func (c *MCPCmd) loadCertificate(who connect.Identity) (*home.Certificate, error) {
	errNeedsTLS := errors.New("--http: this address is reachable from other machines, so it requires TLS")
	if who.Dir == "" {
		return nil, clierr.Hint(errNeedsTLS, "listen on 127.0.0.1, or run this command on the node's machine with --data")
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
		return nil, clierr.Hint(errNeedsTLS, "configure \"tls\" in %s, or listen on 127.0.0.1", h.ConfigFile())
	}
	return config.TLS.LoadCertificate()
}

// serveHTTP serves requests until ctx is canceled, and then gives in-flight requests a grace period
// to finish.
func serveHTTP(ctx context.Context, l net.Listener, server *mcpserver.Server, routes http.Handler) error {
	web := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second, ErrorLog: log.New(probeFilter{}, "", 0)}
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve agents: %w", err)
		}
		return nil
	})
	all.Go(func() error {
		server.Follow(ctx)
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), mcpserver.AnswerWithin)
		defer cancel()
		if web.Shutdown(last) != nil { // clients may keep streams open indefinitely
			return web.Close()
		}
		return nil
	})
	return all.Wait()
}

// A probeFilter passes the errors of an HTTP server to the standard logger, except for TCP health probes,
// which disconnect instead of completing a TLS handshake. net/http provides its errors only as text.
type probeFilter struct{}

func (probeFilter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	hasDisconnected := strings.HasSuffix(text, ": "+io.EOF.Error()) || strings.HasSuffix(text, ": "+syscall.ECONNRESET.Error())
	if !strings.Contains(text, "TLS handshake error") || !hasDisconnected {
		log.Print(text)
	}
	return len(line), nil
}
