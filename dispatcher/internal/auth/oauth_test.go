package auth

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/oauth2/jws" //nolint:staticcheck // the module's only way to verify the assertion

	"github.com/effectd/effectd/dispatcher/httpcall"
)

// A tokenServer is a fake OAuth token endpoint. It issues sequentially numbered tokens in response
// to the requests that the test accepts.
type tokenServer struct {
	url    string
	issued atomic.Int64
}

func newTokenServer(t *testing.T, accepts func(*http.Request) bool) *tokenServer {
	s := &tokenServer{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !accepts(r) {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = fmt.Fprintf(w, `{"error":"invalid_client","error_description":"%s is wrong"}`, r.FormValue("client_secret"))
			return
		}
		_, _ = fmt.Fprintf(w, `{"access_token":"token-%d","expires_in":600}`, s.issued.Add(1))
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func optionsWithFixedClock(now time.Time) httpcall.Options {
	return httpcall.Options{Now: func() time.Time { return now }, Deadline: now.Add(time.Minute)}
}

func wantToken(t *testing.T, source *TokenSource, now time.Time, want string) {
	t.Helper()
	if got, err := source.Token(t.Context(), optionsWithFixedClock(now)); got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// A token is cached and reused by later calls (invariant A3).
func TestTokenIsCached(t *testing.T) {
	s := newTokenServer(t, func(r *http.Request) bool {
		id, secret, _ := r.BasicAuth()
		return id == "billing" && secret == "hush" && r.FormValue("grant_type") == "client_credentials" && r.FormValue("scope") == "a b"
	})
	source, now := NewTokenSource(OAuth{TokenURL: s.url, ClientID: "billing", ClientSecret: "hush", Scopes: []string{"a", "b"}}, nil), time.Now()
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() { wantToken(t, source, now, "token-1") })
	}
	callers.Wait()
	now = now.Add(9 * time.Minute)
	wantToken(t, source, now.Add(-time.Second), "token-1")
	wantToken(t, source, now, "token-2")
	source.Drop("token-1")
	wantToken(t, source, now, "token-2")
	source.Drop("token-2")
	wantToken(t, source, now, "token-3")
	if got := source.Recent(); !slices.Equal(got, []string{"token-1", "token-2", "token-3"}) {
		t.Errorf("recent tokens: %v", got)
	}
}

// Credentials can be sent in the request body, and they never appear in error messages (invariant
// A4).
func TestCredentialsAreSentInBodyAndOmittedFromErrors(t *testing.T) {
	s := newTokenServer(t, func(r *http.Request) bool {
		return r.FormValue("client_secret") == "hush" && r.FormValue("audience") == "api"
	})
	grant := OAuth{TokenURL: s.url, ClientID: "billing", ClientSecret: "hush", InBody: true, Params: [][2]string{{"audience", "api"}}}
	wantToken(t, NewTokenSource(grant, nil), time.Now(), "token-1")
	grant.ClientSecret = "stale"
	_, err := NewTokenSource(grant, nil).Token(t.Context(), optionsWithFixedClock(time.Now()))
	if err == nil || !strings.Contains(err.Error(), "401 (invalid_client)") || strings.Contains(err.Error(), "stale") {
		t.Errorf("got %v", err)
	}
}

// A redirect from the token endpoint is not followed (invariant A2).
func TestTokenRedirectIsNotFollowed(t *testing.T) {
	elsewhere := newTokenServer(t, func(*http.Request) bool { return true })
	redirecting := httptest.NewServer(http.RedirectHandler(elsewhere.url, http.StatusTemporaryRedirect))
	defer redirecting.Close()
	_, err := NewTokenSource(OAuth{TokenURL: redirecting.URL, ClientID: "billing", ClientSecret: "hush"}, nil).Token(t.Context(), optionsWithFixedClock(time.Now()))
	if err == nil || !strings.Contains(err.Error(), "307") || elsewhere.issued.Load() != 0 {
		t.Errorf("got %v", err)
	}
}

func TestJWTBearerGrantObtainsToken(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	s := newTokenServer(t, func(r *http.Request) bool {
		assertion := r.FormValue("assertion")
		claims, err := jws.Decode(assertion)
		return err == nil && jws.Verify(assertion, &key.PublicKey) == nil && claims.Iss == "sa@example" && claims.Scope == "mail a+b" &&
			r.PostFormValue("scope") == "mail a+b" &&
			claims.Aud == "http://"+r.Host && r.FormValue("grant_type") == "urn:ietf:params:oauth:grant-type:jwt-bearer"
	})
	grant := OAuth{TokenURL: s.url, Issuer: "sa@example", Scopes: []string{"mail", "a+b"},
		PrivateKey: string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))}
	wantToken(t, NewTokenSource(grant, nil), time.Now(), "token-1")
}

// Both grants read a response in the same way.
func TestTokenResponseForms(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	keyPEM := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	with := func(members string) string { return `{"access_token":"abc",` + members + `}` }
	for body, want := range map[string]string{
		with(`"expires_in":3599`):                       "abc 59m59s",
		with(`"expires_in":"3599"`):                     "abc 59m59s",
		with(`"expires_in":3599.0`):                     "abc 59m59s",
		with(`"expires_in":"3599.5"`):                   "abc 59m59.5s",
		with(`"expires_in":3.6e3`):                      "abc 1h0m0s",
		with(`"expires_in":1e30`):                       "abc 24h0m0s",
		with(`"expires_in":0`):                          "abc 0s",
		with(`"expires_in":null`):                       "abc 5m0s",
		with(`"expires_in":"NaN"`):                      "abc 5m0s",
		with(`"expiry":1,"id_token":"x","scope":["a"]`): "abc 5m0s",
		with(`"token_type":"bEARER"`):                   "abc 5m0s",
		with(`"token_type":"BearerToken"`):              "abc 5m0s",
		with(`"token_type":"dpop"`):                     "a DPoP token",
		with(`"token_type":"MAC"`):                      "a mac token",
		with(`"token_type":"N_A"`):                      "a N_A token",
		with(`"error":"invalid_scope"`):                 "(invalid_scope)",
		"access_token=abc&expires_in=60\n":              "abc 1m0s",
		"access_token=abc&token_type=DPoP":              "a DPoP token",
		`{"access_token":"a\nb"}`:                       "did not return a usable access token",
		"<html>":                                        "did not return a usable access token",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		for name, grant := range map[string]OAuth{"client credentials": {TokenURL: server.URL}, "JWT bearer": {TokenURL: server.URL, PrivateKey: keyPEM}} {
			token, lifetime, err := grant.fetchToken(t.Context(), optionsWithFixedClock(time.Now()))
			if got := fmt.Sprintf("%s %v %v", token, lifetime, err); !strings.Contains(got, want) {
				t.Errorf("%s, response %s: got %q, want %q", name, body, got, want)
			}
		}
		server.Close()
	}
}
