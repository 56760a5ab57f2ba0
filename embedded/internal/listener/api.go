package listener

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/effectd/effectd/embedded/internal/httpapi"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/wire"
)

// CheckAPIAddress returns an error if the API's listen address is reachable from other machines
// without TLS, because tokens would then be sent in plain text.
func CheckAPIAddress(d *site.Directory) error {
	if d.Options.API == "" {
		return nil
	}
	if _, _, err := net.SplitHostPort(d.Options.API); err != nil {
		return fmt.Errorf("invalid address for the HTTP API: %w", err)
	}
	if site.Exposed("http://"+d.Options.API) && d.Config.TLS.Cert == "" && !d.Config.DeclaresProxy() {
		return fmt.Errorf("cannot serve the HTTP API on %s: %s", d.Options.API, apiNeedsTLSMessage)
	}
	return nil
}

const apiNeedsTLSMessage = "other machines would be able to reach this address without TLS; either configure \"tls\" in " +
	"effectd.yaml or listen on 127.0.0.1. If a proxy terminates TLS, set api.url to the proxy's https:// URL instead"

// ErrAPIListen is wrapped by the error from [Set.Start] if the node cannot listen on the address of the HTTP API.
var ErrAPIListen = errors.New("listen for the HTTP API")

// serveAPI starts the listener that serves only the API and health checks.
func (l *Set) serveAPI() error {
	d := l.Dir
	if d.Options.API == "" {
		return nil
	}
	c := web.Config{Purpose: "the HTTP API", Listen: d.Options.API, TokenFile: d.Home.MetricsTokenFile(), Logger: l.Dir.Options.Logger}
	exposed := site.Exposed("http://" + d.Options.API)
	if exposed {
		if err := l.loadAPICert(); err != nil {
			return err
		}
		c.TLS = l.Certificate().Config()
	}
	s, err := web.Start(c)
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		return fmt.Errorf("%w: %w", ErrAPIListen, cause)
	}
	if err != nil {
		return err
	}
	d.OnRelease(s.Stop)
	s.Health(l.Unready)
	l.mountAPI(s, exposed && c.TLS == nil)
	return nil
}

// loadAPICert loads the TLS certificate, unless the embedded server has already loaded it. If the
// node is behind a proxy, it is not an error for the certificate files to be missing, because the
// `tls` setting is then used only for connections to the external NATS servers.
func (l *Set) loadAPICert() error {
	err := l.loadWebCert()
	isLeftToProxy := errors.Is(err, fs.ErrNotExist) && l.Dir.Config.DeclaresProxy()
	if err != nil && !isLeftToProxy {
		return fmt.Errorf("serve the HTTP API: %w", err)
	}
	return nil
}

// mountAPI adds the API's routes to s. If other machines can reach s without TLS and no proxy is
// configured, the routes refuse every request. If several listeners serve the API, node.json lists
// the one that was mounted last.
func (l *Set) mountAPI(s *web.Server, plainText bool) {
	refused := plainText && !l.Dir.Config.DeclaresProxy()
	for pattern, h := range l.APIRoutes() {
		if refused {
			h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				httpapi.RefuseUnread(w, r, wire.NewError(wire.Forbidden, "the HTTP API is disabled because "+apiNeedsTLSMessage))
			})
		}
		s.Handle(pattern, h)
	}
	if refused {
		return
	}
	if plainText {
		l.Dir.Options.Logger.Warn("serving the HTTP API without TLS because effectd.yaml declares a proxy; make sure that only the proxy "+
			"can reach this port",
			"address", s.URL())
	}
	l.APIURL = cmp.Or(strings.TrimRight(l.Dir.Config.API.URL, "/"), l.urlWithCertHost(s.URL()))
}

// urlWithCertHost returns a listener's URL. If the TLS certificate does not cover the listener's
// host, the host is replaced with a name from the certificate.
func (l *Set) urlWithCertHost(listener string) string {
	at, err := url.Parse(listener)
	if err != nil || at.Scheme != "https" {
		return listener
	}
	if cert := l.Certificate().Current.Load(); cert.Leaf.VerifyHostname(at.Hostname()) != nil {
		at.Host = net.JoinHostPort(cert.Name, at.Port())
	}
	return at.String()
}
