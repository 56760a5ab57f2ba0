package console_test

import (
	"crypto/tls"
	"encoding/json/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/testkit/certtest"
)

// publicName is the console's public host name. It resolves only within these tests.
const publicName = "ledger.example.org"

// proxy is a reverse proxy that terminates TLS for a console.
type proxy struct {
	*httptest.Server
	upstream     *url.URL // the upstream console
	rewritesHost bool     // replace the Host header with the upstream's
}

// startBehindProxy starts a ledger whose console is served by a proxy on a port of
// ledger.example.org.
func startBehindProxy(t *testing.T) (*fixture, *proxy) {
	t.Helper()
	ca, certificates := certtest.New(t), t.TempDir()
	ca.Issue(t, certificates, publicName, time.Now().Add(time.Hour))
	certificate, err := home.TLSConfig{Cert: filepath.Join(certificates, "server.pem"), Key: filepath.Join(certificates, "server.key")}.LoadCertificate()
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{}
	p.Server = httptest.NewUnstartedServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(p.upstream)
		if !p.rewritesHost {
			r.Out.Host = r.In.Host
		}
	}})
	p.TLS = &tls.Config{Certificates: []tls.Certificate{certificate.Certificate}}
	p.StartTLS()
	t.Cleanup(p.Close)
	where := p.Listener.Addr().String()
	_, port, _ := net.SplitHostPort(where)
	w := newFixture(t, func(w *fixture) {
		w.config += "console: {url: \"https://" + publicName + ":" + port + "/\"}\n"
		w.trust, w.dialAddr = newClientTLSConfig(t, ca), func() string { return where }
	})
	if w.url != "https://"+publicName+":"+port {
		t.Fatalf("unexpected console URL %s", w.url)
	}
	p.upstream = w.localURL()
	return w, p
}

func newClientTLSConfig(t *testing.T, ca *certtest.Authority) *tls.Config {
	t.Helper()
	trust, err := natsconn.Settings{CA: ca.File}.TLS(nil)
	if err != nil {
		t.Fatal(err)
	}
	return trust
}

// localURL returns the console's local URL.
func (f *fixture) localURL() *url.URL {
	f.Helper()
	var says struct {
		URL string `json:"console_local_url"`
	}
	text, err := os.ReadFile(filepath.Join(f.dir, "node.json"))
	if err == nil {
		err = json.Unmarshal(text, &says)
	}
	at, fault := url.Parse(says.URL)
	if err != nil || fault != nil || at.Host == "" {
		f.Fatalf("%s, %v, %v", text, err, fault)
	}
	return at
}

// Behind a TLS-terminating proxy, sessions and passkeys are bound to the public origin. If the
// console is opened at a different origin, it tells the user where the passkey was registered.
func TestSessionsAreBoundToPublicOrigin(t *testing.T) {
	t.Parallel()
	w, p := startBehindProxy(t)
	b := w.newSignedInBrowser("operator")
	if c := b.cookies[0]; c.Name != "__Host-effectd-"+p.Listener.Addr().String()[len("127.0.0.1:"):] || !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteStrictMode {
		t.Errorf("unexpected session cookie over TLS: %s", c)
	}
	status, text := b.get("/")
	checkResponse(t, "signed in", status, http.StatusOK, text, "Nothing needs you")

	phone := rehearsal.NewDevice("phone", w.url)
	approver := &browser{fixture: w}
	approver.register(phone, w.invite("approver"))
	sign := "/approvals/sign?effect=" + string(w.pay("shop", "r", "1", "alice", 6000).EffectID)
	status, text = approver.get(sign)
	checkResponse(t, "the passkey's origin", status, http.StatusOK, text, `data-passkey="sign"`)

	// The passkey does not work on the console's local origin.
	w.url, w.dialAddr = w.localURL().String(), nil
	status, text = w.newSignedInBrowser("approver").get(sign)
	checkResponse(t, "another origin", status, http.StatusOK, text, "Your passkey was registered on", p.Listener.Addr().String()[len("127.0.0.1"):], "effectd user invite approver")
	if strings.Contains(text, `data-passkey="sign"`) {
		t.Error("a passkey is offered on the wrong origin")
	}
}

// If a proxy rewrites the Host header, sign-in fails with instructions for fixing the proxy.
func TestSignInExplainsRewrittenHostHeader(t *testing.T) {
	t.Parallel()
	w, p := startBehindProxy(t)
	link := strings.TrimPrefix(w.requestSignInLink("operator"), w.url)
	p.rewritesHost = true
	status, text := (&browser{fixture: w}).post(link, nil)
	checkResponse(t, "proxy rewrites Host", status, http.StatusForbidden, text, "proxy_set_header Host $http_host")
	p.rewritesHost = false
	status, text = (&browser{fixture: w}).post(link, nil)
	checkResponse(t, "the link is still unused", status, http.StatusSeeOther, text)
}
