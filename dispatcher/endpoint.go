package dispatcher

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/dispatcher/internal/auth"
	"github.com/effectd/effectd/events/webidentity"
)

// An endpoint combines a contract's transport settings with the values of their secrets. It owns
// the OAuth tokens, TLS sessions and idle connections that were obtained with those secrets.
type endpoint struct {
	client  *httpcall.Client
	auth    *operation.Auth   // nil without authentication
	secrets operation.Held    // the secrets that the transport uses
	tokens  *auth.TokenSource // nil without OAuth
	role    *auth.RoleSource  // nil without a web identity
	bundle  bundle            // empty without a client certificate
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
	// This map holds the first endpoint that was created for each credential.
	tokens map[fingerprint]*endpoint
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
		if t.Auth != nil && name == t.Auth.WebIdentityToken {
			continue // a role's credentials stay valid when the token is renewed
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
		c.endpoints, c.tokens = map[fingerprint]*endpoint{}, map[fingerprint]*endpoint{}
	}
	first := cmp.Or(c.tokens[credential], e)
	e.tokens, e.role = first.tokens, first.role
	c.endpoints[key], c.tokens[credential] = e, first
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
		client.RootCAs = x509.NewCertPool()
		if !client.RootCAs.AppendCertsFromPEM(ca) {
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
	e := &endpoint{client: client, auth: t.Auth, secrets: secrets, bundle: newBundle(secrets[t.TLS.Cert], string(ca), roots)}
	newTokenClient := func(tokenURL string) *httpcall.Client {
		tokenClient := &httpcall.Client{RootCAs: client.RootCAs, Certificate: client.Certificate, Proxy: client.Proxy, ProxyAuth: client.ProxyAuth}
		if t.TLS.CA != "" && urlOrigin(tokenURL) != urlOrigin(serviceURL) {
			// Also trust the default roots for the token endpoint, because a service with a private
			// CA often uses a public identity provider.
			tokenClient.RootCAs = withCA(roots, ca)
		}
		return tokenClient
	}
	switch a := t.Auth; {
	case a == nil:
	case a.RoleARN != "":
		sts := cmp.Or(a.STSURL, webidentity.AmazonURL(a.Region))
		e.role = auth.NewRoleSource(a.RoleARN, sts, newTokenClient(sts))
	case a.Kind == operation.AuthOAuth2:
		e.tokens = auth.NewTokenSource(auth.OAuth{
			TokenURL: a.TokenURL, Scopes: a.Scopes,
			ClientID: e.resolveIdentity(a.ClientID), ClientSecret: secrets[a.ClientSecret], InBody: a.ClientAuth == operation.ClientAuthBody, Params: a.Params,
			Issuer: e.resolveIdentity(a.Issuer), Subject: a.Subject, Audience: a.Audience, PrivateKey: secrets[a.Key], KeyID: a.KeyID,
		}, newTokenClient(a.TokenURL))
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

// A grant holds the short-lived credentials that were obtained for one request.
type grant struct {
	token string          // set with OAuth
	role  aws.Credentials // set with a web identity
}

// obtainGrant returns cached credentials or fetches new ones, if the endpoint needs any. The
// secrets are those of the request, because the endpoint's web identity token may be outdated.
func (e *endpoint) obtainGrant(ctx context.Context, secrets operation.Held, opts httpcall.Options) (g grant, err error) {
	switch {
	case e.tokens != nil:
		g.token, err = e.tokens.Token(ctx, opts)
	case e.role != nil:
		g.role, err = e.role.Obtain(ctx, secrets[e.auth.WebIdentityToken], opts)
	}
	return g, err
}

// dropIfRejected evicts a grant from the cache if the response shows that it may have expired or
// been revoked.
func (e *endpoint) dropIfRejected(g grant, a httpcall.Answer) {
	switch {
	case e.tokens != nil && a.Status == http.StatusUnauthorized:
		e.tokens.Drop(g.token)
	case e.role != nil && auth.IsRejectedByAWS(a):
		e.role.Drop(g.role)
	}
}

// authorize adds credentials to a call. It also returns the credential that it derived from the
// secrets, such as an encoded user name and password, which the caller must scrub from the
// response.
func (e *endpoint) authorize(ctx context.Context, call httpcall.Call, g grant, now time.Time) (authorized httpcall.Call, derived string, err error) {
	switch a := e.auth; {
	case a == nil:
		return call, "", nil
	case a.Kind == operation.AuthBasic:
		credentials := auth.Basic(e.resolveIdentity(a.User), e.secrets[a.Password])
		return withHeader(call, "Authorization", "Basic "+credentials), credentials, nil
	case a.Kind == operation.AuthSigV4:
		signer := auth.SigV4{Service: a.Service, Region: a.Region,
			AccessKeyID: e.secrets[a.AccessKeyID], SecretAccessKey: e.secrets[a.SecretAccessKey], SessionToken: e.secrets[a.SessionToken]}
		if a.RoleARN != "" {
			signer.AccessKeyID, signer.SecretAccessKey, signer.SessionToken = g.role.AccessKeyID, g.role.SecretAccessKey, g.role.SessionToken
		}
		return signer.Sign(ctx, call, now)
	case a.Header != "":
		return withHeader(call, a.Header, g.token), g.token, nil
	default:
		return withHeader(call, "Authorization", "Bearer "+g.token), g.token, nil
	}
}

// derivedSecrets returns the credentials that were derived from the endpoint's secrets, such as
// OAuth tokens. They must be scrubbed, because a response could echo them.
func (e *endpoint) derivedSecrets(derived string) []string {
	switch {
	case e.tokens != nil:
		return append(e.tokens.Recent(), derived)
	case e.role != nil:
		return append(e.role.Secrets(), derived)
	case derived != "":
		return []string{derived}
	}
	return nil
}
