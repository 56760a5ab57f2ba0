// Package ssotest provides an OpenID provider for tests. Unlike a real one, it can issue invalid
// tokens.
package ssotest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json/v2"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"golang.org/x/oauth2"
)

// The credentials of the provider's only client.
const (
	ClientID     = "console"
	ClientSecret = "client-secret"
)

// Claims are the claims of an ID token or a UserInfo response.
type Claims = map[string]any

// Behavior determines the provider's responses.
type Behavior struct {
	// Claims override the claims of a valid ID token. A nil value removes a claim. If Claims is nil,
	// nobody is signed in at the provider.
	Claims    Claims
	UserInfo  Claims // if nil, the UserInfo endpoint fails
	IsForged  bool   // sign with a key that the provider does not publish
	IsReplay  bool   // return the previous ID token again
	IsOffline bool
}

// As returns the behavior for a person with a verified email address.
func As(subject, email string) Behavior {
	return Behavior{Claims: Claims{"sub": subject, "email": email, "email_verified": true}}
}

// With returns a copy of b with another value for one claim.
func (b Behavior) With(claim string, value any) Behavior {
	b.Claims = maps.Clone(b.Claims)
	b.Claims[claim] = value
	return b
}

// A Provider signs a browser in without showing a page. It accepts a code more than once.
type Provider struct {
	URL          string
	key, foreign *ecdsa.PrivateKey

	mu       sync.Mutex
	behavior Behavior
	requests map[string]url.Values // the authorization request of each code
	previous string
}

// New starts a provider that runs until the test ends.
func New(t testing.TB) *Provider {
	p := &Provider{requests: map[string]url.Values{}}
	for _, key := range []**ecdsa.PrivateKey{&p.key, &p.foreign} {
		var err error
		if *key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			t.Fatal(err)
		}
	}
	s := httptest.NewServer(p)
	t.Cleanup(s.Close)
	p.URL = s.URL
	return p
}

// Set changes the provider's behavior.
func (p *Provider) Set(b Behavior) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.behavior = b
}

// Settings returns the value of `console.oidc` in effectd.yaml, with further keys.
func (p *Provider) Settings(more string) string {
	return "{issuer: '" + p.URL + "', client_id: " + ClientID + ", client_secret: " + ClientSecret + ", " + more + "}"
}

// Authorize opens an authorization URL as a browser would, and returns the path and query to which
// the provider redirects.
func (p *Provider) Authorize(t testing.TB, at string) string {
	t.Helper()
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, at, nil))
	back, err := url.Parse(w.Header().Get("Location"))
	if err != nil || w.Code != http.StatusFound {
		t.Fatalf("the provider responded to %s with %d and %v, want a redirect", at, w.Code, err)
	}
	return back.RequestURI()
}

// ServeHTTP implements [http.Handler].
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	issuer := "http://" + r.Host
	w.Header().Set("Content-Type", "application/json")
	switch path := r.URL.Path; {
	case p.behavior.IsOffline, path == "/me" && p.behavior.UserInfo == nil:
		w.WriteHeader(http.StatusServiceUnavailable)
	case path == "/.well-known/openid-configuration":
		_ = json.MarshalWrite(w, Claims{"issuer": issuer, "authorization_endpoint": issuer + "/auth", "token_endpoint": issuer + "/token",
			"jwks_uri": issuer + "/keys", "userinfo_endpoint": issuer + "/me", "id_token_signing_alg_values_supported": []string{oidc.ES256}})
	case path == "/auth":
		asked, code := r.URL.Query(), rand.Text()
		response := url.Values{"state": {asked.Get("state")}, "code": {code}}
		p.requests[code] = asked
		if p.behavior.Claims == nil {
			response = url.Values{"state": {asked.Get("state")}, "error": {"login_required"}}
		}
		http.Redirect(w, r, asked.Get("redirect_uri")+"?"+response.Encode(), http.StatusFound)
	case path == "/token":
		p.serveToken(w, r, issuer)
	case path == "/me":
		_ = json.MarshalWrite(w, p.behavior.UserInfo)
	default:
		(&oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: p.key.Public(), KeyID: "1", Algorithm: oidc.ES256}}}).ServeHTTP(w, r)
	}
}

func (p *Provider) serveToken(w http.ResponseWriter, r *http.Request, issuer string) {
	asked := p.requests[r.PostFormValue("code")]
	if _, secret, _ := r.BasicAuth(); secret != ClientSecret || asked.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.PostFormValue("code_verifier")) {
		http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
		return
	}
	claims := Claims{"iss": issuer, "aud": ClientID, "nonce": asked.Get("nonce"), "exp": time.Now().Add(24 * time.Hour).Unix()}
	maps.Copy(claims, p.behavior.Claims)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	key := p.key
	if p.behavior.IsForged {
		key = p.foreign
	}
	if text, err := json.Marshal(claims); err == nil && !p.behavior.IsReplay {
		p.previous = oidctest.SignIDToken(key, "1", oidc.ES256, string(text))
	}
	_ = json.MarshalWrite(w, Claims{"id_token": p.previous, "access_token": rand.Text(), "token_type": "Bearer"})
}
