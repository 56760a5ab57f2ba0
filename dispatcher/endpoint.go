package dispatcher

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/dispatcher/internal/auth"
)

// An endpoint combines a contract's transport settings with the values of their secrets. It owns
// the OAuth tokens, TLS sessions and idle connections that were obtained with those secrets.
type endpoint struct {
	client  *httpcall.Client
	auth    *operation.Auth   // nil without authentication
	secrets operation.Held    // the secrets that the transport uses
	tokens  *auth.TokenSource // nil without OAuth
}

// maxEndpoints limits the number of cached endpoints and token sources, which accumulate as secrets
// are rotated.
const maxEndpoints = 4096

// An endpointCache lets requests that have the same settings and secrets share an endpoint. A nil
// *endpointCache is valid and disables caching.
type endpointCache struct {
	mu        sync.Mutex
	endpoints map[fingerprint]*endpoint
	// Token sources are cached separately from endpoints. When a contract sets `keep_alive`, its
	// sends and its queries use different endpoints, but they should still share one token.
	tokens map[fingerprint]*auth.TokenSource
}

// A fingerprint is a cache key that identifies a combination of transport settings and secret
// values.
type fingerprint struct {
	sum       [sha256.Size]byte
	roots     *x509.CertPool
	keepAlive time.Duration
}

// get returns the endpoint for a call. It returns an error if a secret is missing or invalid.
func (c *endpointCache) get(call operation.Call, roots *x509.CertPool) (*endpoint, error) {
	t := cmp.Or(call.Transport, &operation.Transport{})
	hash := sha256.New()
	if call.Transport != nil {
		_, _ = fmt.Fprintf(hash, "%q %q %q %q %#v", urlOrigin(call.URL), t.TLS, t.Proxy, t.ProxyAuth, t.Auth)
	}
	for _, name := range call.Transport.Secrets() {
		value, ok := call.Secrets[name]
		if !ok {
			return nil, fmt.Errorf("%w: %s", operation.ErrSecretMissing, name)
		}
		_, _ = fmt.Fprintf(hash, " %d:", len(value))
		_, _ = io.WriteString(hash, value)
	}
	credential := fingerprint{sum: [sha256.Size]byte(hash.Sum(nil)), roots: roots}
	key := credential
	key.keepAlive = t.KeepAlive

	c = cmp.Or(c, &endpointCache{})
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.endpoints[key]; e != nil {
		return e, nil
	}
	e, err := newEndpoint(call.URL, t, call.Secrets, roots)
	if err != nil {
		return nil, err
	}
	if c.endpoints == nil || len(c.endpoints) >= maxEndpoints {
		c.endpoints, c.tokens = map[fingerprint]*endpoint{}, map[fingerprint]*auth.TokenSource{}
	}
	e.tokens = cmp.Or(c.tokens[credential], e.tokens)
	c.endpoints[key], c.tokens[credential] = e, e.tokens
	return e, nil
}

func newEndpoint(serviceURL string, t *operation.Transport, secrets operation.Held, roots *x509.CertPool) (*endpoint, error) {
	client := &httpcall.Client{ProxyAuth: secrets[t.ProxyAuth], KeepAlive: t.KeepAlive}
	if t.Proxy != "" {
		var err error
		if client.Proxy, err = url.Parse(t.Proxy); err != nil {
			return nil, fmt.Errorf("proxy: %w", err)
		}
	}
	ca := []byte(secrets[t.TLS.CA])
	if t.TLS.CA != "" {
		if client.RootCAs = x509.NewCertPool(); !client.RootCAs.AppendCertsFromPEM(ca) {
			return nil, fmt.Errorf("tls.ca: secret %s does not contain a PEM certificate", t.TLS.CA)
		}
	}
	if t.TLS.Cert != "" {
		pair, err := tls.X509KeyPair([]byte(secrets[t.TLS.Cert]), []byte(secrets[t.TLS.Key]))
		if err != nil { // Do not wrap err, because it may include the PEM data.
			return nil, fmt.Errorf("tls: secrets %s and %s must contain a PEM certificate and its matching private key", t.TLS.Cert, t.TLS.Key)
		}
		client.Certificate = &pair
	}
	e := &endpoint{client: client, auth: t.Auth, secrets: secrets}
	if a := t.Auth; a != nil && a.Kind == operation.AuthOAuth2 {
		tokenClient := &httpcall.Client{RootCAs: client.RootCAs, Certificate: client.Certificate, Proxy: client.Proxy, ProxyAuth: client.ProxyAuth}
		if t.TLS.CA != "" && urlOrigin(a.TokenURL) != urlOrigin(serviceURL) {
			// Also trust the default roots for the token endpoint, because a service with a private
			// CA often uses a public identity provider.
			tokenClient.RootCAs = withCA(roots, ca)
		}
		e.tokens = auth.NewTokenSource(auth.OAuth{
			TokenURL: a.TokenURL, Scopes: a.Scopes,
			ClientID: e.resolveIdentity(a.ClientID), ClientSecret: secrets[a.ClientSecret], InBody: a.ClientAuth == operation.ClientAuthBody, Params: a.Params,
			Issuer: e.resolveIdentity(a.Issuer), Subject: a.Subject, Audience: a.Audience, PrivateKey: secrets[a.Key], KeyID: a.KeyID,
		}, tokenClient)
	}
	return e, nil
}

// withCA returns a certificate pool with the given CA certificates added. If roots is nil, the
// system roots are used as the base.
func withCA(roots *x509.CertPool, ca []byte) *x509.CertPool {
	if roots == nil {
		// if the system's roots are unavailable, only the given CA is trusted
		roots, _ = x509.SystemCertPool()
	}
	roots = cmp.Or(roots, x509.NewCertPool()).Clone()
	roots.AppendCertsFromPEM(ca)
	return roots
}

// urlOrigin returns the scheme and the authority of a valid URL.
func urlOrigin(raw string) string {
	scheme, rest, _ := strings.Cut(raw, "://")
	if i := strings.IndexAny(rest, "/?"); i >= 0 {
		rest = rest[:i]
	}
	return scheme + "://" + strings.ToLower(rest)
}

func (e *endpoint) resolveIdentity(i operation.Identity) string {
	// [endpointCache.get] has already checked that the secret exists.
	value, _ := i.Value(e.secrets.Value)
	return value
}

// authorize adds credentials to a call. It also returns the credential that it derived from the
// secrets, such as an encoded user name and password, which the caller must scrub from the
// response. The `token` argument is empty unless OAuth is used.
func (e *endpoint) authorize(ctx context.Context, call httpcall.Call, token string, now time.Time) (authorized httpcall.Call, derived string, err error) {
	switch a := e.auth; {
	case a == nil:
		return call, "", nil
	case a.Kind == operation.AuthBasic:
		credentials := auth.Basic(e.resolveIdentity(a.User), e.secrets[a.Password])
		return withHeader(call, "Authorization", "Basic "+credentials), credentials, nil
	case a.Kind == operation.AuthSigV4:
		signer := auth.SigV4{Service: a.Service, Region: a.Region,
			AccessKeyID: e.secrets[a.AccessKeyID], SecretAccessKey: e.secrets[a.SecretAccessKey], SessionToken: e.secrets[a.SessionToken]}
		return signer.Sign(ctx, call, now)
	case a.Header != "":
		return withHeader(call, a.Header, token), token, nil
	default:
		return withHeader(call, "Authorization", "Bearer "+token), token, nil
	}
}

// derivedSecrets returns the credentials that were derived from the endpoint's secrets, such as
// OAuth tokens. They must be scrubbed, because a response could echo them.
func (e *endpoint) derivedSecrets(derived string) []string {
	switch {
	case e.tokens != nil:
		return append(e.tokens.Recent(), derived)
	case derived != "":
		return []string{derived}
	}
	return nil
}
