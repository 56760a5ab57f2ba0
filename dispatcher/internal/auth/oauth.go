package auth

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/oauth2/jwt"

	"github.com/effectd/effectd/dispatcher/httpcall"
)

// OAuth specifies how to obtain an access token: with the JWT bearer grant (RFC 7523) if PrivateKey
// is set, and otherwise with the client credentials grant (RFC 6749, section 4.4).
type OAuth struct {
	TokenURL string
	Scopes   []string

	ClientID, ClientSecret string
	// InBody causes the client's credentials to be sent in the request body instead of in the
	// Authorization header.
	InBody bool
	Params [][2]string // additional form parameters

	Issuer, Subject, Audience string
	PrivateKey                string // PEM-encoded RSA key
	KeyID                     string
}

// defaultLifetime is the token lifetime to assume if the endpoint does not report one.
const defaultLifetime = 5 * time.Minute

// nonBearerTypes are the token types that are useless without a proof of possession, or that are not
// access tokens: those in IANA's registry, and the MAC draft that RFC 6749 cites. Other unregistered
// types are accepted, because services call their bearer tokens "BearerToken" or "bot", for example.
var nonBearerTypes = []string{"DPoP", "PoP", "N_A", "mac"}

// fetchToken requests a token and returns it with its lifetime.
func (o OAuth) fetchToken(ctx context.Context, opts httpcall.Options) (string, time.Duration, error) {
	endpoint := &tokenTransport{ctx: ctx, opts: opts}
	if o.PrivateKey != "" && len(o.Scopes) > 0 {
		// RFC 7523 makes the scope a parameter. Package jwt sends only the claim, which Google needs.
		endpoint.extraForm = "&scope=" + url.QueryEscape(strings.Join(o.Scopes, " "))
	}
	client := &http.Client{Transport: endpoint, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	o.requestToken(context.WithValue(ctx, oauth2.HTTPClient, client))
	member := parseTokenResponse(endpoint.last)
	token := member("access_token")
	if token == "" || member("error") != "" || !httpguts.ValidHeaderFieldValue(token) {
		return "", 0, endpoint.describeFailure()
	}
	for _, name := range nonBearerTypes {
		if strings.EqualFold(member("token_type"), name) {
			return "", 0, fmt.Errorf("fetch the OAuth token: the token endpoint issued a %s token, but effectd supports only bearer tokens; "+
				"change the client's settings at the provider", name)
		}
	}
	lifetime := defaultLifetime
	if seconds, err := strconv.ParseFloat(member("expires_in"), 64); err == nil && !math.IsNaN(seconds) {
		lifetime = time.Duration(min(max(seconds, 0), 24*time.Hour.Seconds()) * float64(time.Second))
	}
	return token, lifetime, nil
}

// parseTokenResponse returns a function that looks up a string or a number in a successful response,
// which is JSON or a form. The oauth2 package's own parsers discard a valid token if another member,
// such as `expires_in`, has an unexpected form.
func parseTokenResponse(a httpcall.Answer) (member func(name string) string) {
	if a.Sent != httpcall.Answered || a.Status/100 != 2 {
		return url.Values{}.Get
	}
	var members map[string]any
	if json.Unmarshal(a.Body, &members, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) != nil {
		form, _ := url.ParseQuery(strings.TrimSpace(string(a.Body))) // a malformed parameter is left out
		return form.Get
	}
	return func(name string) string {
		if number, ok := members[name].(float64); ok {
			return strconv.FormatFloat(number, 'f', -1, 64)
		}
		text, _ := members[name].(string)
		return strings.TrimSpace(text)
	}
}

// requestToken sends the request through the [tokenTransport] in ctx, which records the result.
func (o OAuth) requestToken(ctx context.Context) {
	if o.PrivateKey != "" {
		grant := jwt.Config{TokenURL: o.TokenURL, Scopes: o.Scopes, Email: o.Issuer, Subject: o.Subject, Audience: o.Audience,
			PrivateKey: []byte(o.PrivateKey), PrivateKeyID: o.KeyID,
			PrivateClaims: map[string]any{"jti": rand.Text()}} // servers that prevent replays require this claim
		_, _ = grant.TokenSource(ctx).Token()
		return
	}
	grant := clientcredentials.Config{TokenURL: o.TokenURL, Scopes: o.Scopes, ClientID: o.ClientID, ClientSecret: o.ClientSecret,
		AuthStyle: oauth2.AuthStyleInHeader, EndpointParams: url.Values{}}
	if o.InBody {
		grant.AuthStyle = oauth2.AuthStyleInParams
	}
	for _, param := range o.Params {
		grant.EndpointParams.Add(param[0], param[1])
	}
	_, _ = grant.Token(ctx)
}

// A tokenTransport is an HTTP transport that sends the oauth2 package's requests through
// [httpcall]. This ensures that token requests use the operation's proxy and certificates rather
// than settings from the environment (invariant A1).
type tokenTransport struct {
	ctx       context.Context // stored here because package jwt does not propagate its context
	opts      httpcall.Options
	extraForm string // appended to the request
	called    bool
	last      httpcall.Answer
}

// RoundTrip implements [http.RoundTripper].
func (e *tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	call := httpcall.Call{Method: r.Method, URL: r.URL.String(), Body: append(body, e.extraForm...), Header: [][2]string{{"Accept", "application/json"}}}
	for name := range r.Header {
		call.Header = append(call.Header, [2]string{name, r.Header.Get(name)})
	}
	e.called, e.last = true, httpcall.Do(e.ctx, call, e.opts)
	if e.last.Sent != httpcall.Answered {
		return nil, errors.New(e.last.Detail)
	}
	return &http.Response{StatusCode: e.last.Status, Body: http.NoBody, Request: r}, nil
}

// oauthErrorCodes are the error codes of RFC 6749, section 5.2.
var oauthErrorCodes = []string{"invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type", "invalid_scope"}

// describeFailure returns an error that explains why a token could not be obtained. It is used in
// place of the oauth2 package's own errors, which include the response body and could therefore
// leak a secret (invariant A4).
func (e *tokenTransport) describeFailure() error {
	switch {
	case !e.called:
		return errors.New("fetch the OAuth token: cannot build the token request; check auth.token_url and auth.key")
	case e.last.Sent != httpcall.Answered:
		return errors.New("fetch the OAuth token: " + e.last.Detail)
	}
	status := fmt.Sprintf("fetch the OAuth token: the token endpoint responded with status %d", e.last.Status)
	if i := slices.IndexFunc(oauthErrorCodes, func(code string) bool { return bytes.Contains(e.last.Body, []byte(code)) }); i >= 0 {
		return fmt.Errorf("%s (%s); check the operation's auth settings and secrets", status, oauthErrorCodes[i])
	}
	return errors.New(status + " but did not return a usable access token")
}
