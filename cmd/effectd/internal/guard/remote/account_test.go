package remote

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// A provider is a minimal OAuth provider that rotates refresh tokens. The system tier uses a real one.
type provider struct {
	sync.Mutex
	access, refresh string
	issued          int
	signIns         []string // the scopes of each
	isDown          bool
}

func (p *provider) serve(w http.ResponseWriter, r *http.Request) bool {
	p.Lock()
	defer p.Unlock()
	w.Header().Set("Content-Type", "application/json")
	switch r.URL.Path {
	case "/mcp":
		if r.Header.Get("Authorization") == "Bearer "+p.access {
			return false
		}
		w.Header().Set("WWW-Authenticate", `Bearer scope="read"`)
		w.WriteHeader(http.StatusUnauthorized)
	case "/register":
		io.WriteString(w, `{"client_id":"c","token_endpoint_auth_method":"none"}`)
	case "/authorize":
		p.signIns = append(p.signIns, r.FormValue("scope"))
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?code=c&state="+r.FormValue("state"), http.StatusFound)
	case "/token":
		if p.isDown {
			http.Error(w, "cannot use "+r.FormValue("refresh_token"), http.StatusServiceUnavailable)
		} else if r.FormValue("code") == "" && r.FormValue("refresh_token") != p.refresh {
			http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
		} else {
			p.issued++
			p.access, p.refresh = fmt.Sprint("secret-a", p.issued), fmt.Sprint("secret-r", p.issued)
			fmt.Fprintf(w, `{"access_token":%q,"refresh_token":%q,"token_type":"Bearer"}`, p.access, p.refresh)
		}
	default:
		http.NotFound(w, r)
	}
	return true
}

func (p *provider) locked(f func()) {
	p.Lock()
	defer p.Unlock()
	f()
}

func TestTokensAreSharedAndRenewed(t *testing.T) {
	s, p := newService(t, mcp.StreamableHTTPOptions{}), &provider{}
	s.intercept(p.serve)
	o := Options{Data: t.TempDir(), ShowSignIn: func(link string) {
		if strings.Contains(link, "secret") {
			t.Errorf("link = %s, want it without the server's query", link)
		}
		u, _ := url.Parse(link)
		http.Get(u.Query().Get("redirect_uri") + "?code=c&state=stale")
		http.Get(link)
	}}
	a, b := s.connect(t, sessionRevision, o), s.connect(t, sessionRevision, o)
	wantBothPay := func(after string, issued, signIns int) {
		t.Helper()
		var wg sync.WaitGroup
		wg.Go(func() { a.wantReady(); a.wantCall("pay", "paid") })
		wg.Go(func() { b.wantReady(); b.wantCall("pay", "paid") })
		wg.Wait()
		p.locked(func() {
			if p.issued != issued || len(p.signIns) != signIns {
				t.Errorf("after %s: %d tokens and %d sign-ins, want %d and %d", after, p.issued, len(p.signIns), issued, signIns)
			}
		})
	}
	wantBothPay("the start", 1, 1)
	p.locked(func() { p.access = "revoked" })
	wantBothPay("a revoked token", 2, 1)
	p.locked(func() { p.access, p.isDown = "revoked", true })
	a.wantCall("pay", "NotSent=false")
	a.wantCall("pay", "NotSent=true: refresh the token")
	p.locked(func() { p.isDown = false })
	wantBothPay("an outage", 3, 1)
	p.locked(func() { p.access, p.refresh = "revoked", "revoked" })
	wantBothPay("a revoked grant", 4, 2)

	s.fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Bearer error="insufficient_scope", scope="write"`)
		w.WriteHeader(http.StatusForbidden)
	})))
	a.wantCall("pay", "NotSent=true")
	a.wantReady()
	wantBothPay("a missing scope", 5, 3)
	if got := p.signIns[len(p.signIns)-1]; got != "read write" && got != "write read" {
		t.Errorf("scopes = %q, want read and write", got)
	}
	if got := s.calls.Load(); got != 11 {
		t.Errorf("the server got %d calls, want 11", got)
	}
}

func TestStray401FromAServerWithoutOAuth(t *testing.T) {
	s := newService(t, mcp.StreamableHTTPOptions{})
	a := s.connect(t, sessionRevision, Options{Data: t.TempDir()})
	for _, want := range []string{"status 401", "--header-env"} {
		s.fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })))
		a.wantCall("pay", want)
		a.wantCall("pay", "paid")
	}
}

func TestSignInIgnoresAFinalSlash(t *testing.T) {
	const wellKnown = "/.well-known/oauth-protected-resource"
	for _, c := range []struct {
		url, metadata, resource string
		isAccepted              bool
	}{
		{"/mcp", wellKnown + "/mcp", "/mcp/", true},
		{"/mcp/", wellKnown + "/mcp", "/mcp", true},
		{"/mcp", wellKnown, "/", true},
		{"/mcp", wellKnown + "/mcp", "/other", false},
	} {
		s, p := newService(t, mcp.StreamableHTTPOptions{}), &provider{}
		s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
			switch r.URL.Path {
			case c.metadata:
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"resource":"http://%s%s","authorization_servers":["http://%[1]s"]}`, r.Host, c.resource)
				return true
			case c.url:
				r.URL.Path = "/mcp"
			}
			return p.serve(w, r)
		})
		s.web.Start()
		var got string
		err := Check(t.Context(), Options{URL: s.web.URL + c.url, Data: t.TempDir(), ShowSignIn: func(link string) {
			u, _ := url.Parse(link)
			got = u.Query().Get("resource")
			http.Get(link)
		}})
		if err != nil || (got == s.web.URL+c.resource) != c.isAccepted {
			t.Errorf("%s: signed in for %q (%v), want the metadata's %q: %t", c.url, got, err, c.resource, c.isAccepted)
		}
	}
}
