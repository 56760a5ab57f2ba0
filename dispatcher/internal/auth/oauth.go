package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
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

// fetchToken requests a token and returns it with its lifetime.
func (o OAuth) fetchToken(ctx context.Context, opts httpcall.Options) (string, time.Duration, error) {
	endpoint := &tokenTransport{ctx: ctx, opts: opts}
	client := &http.Client{Transport: endpoint, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	token, err := o.requestToken(context.WithValue(ctx, oauth2.HTTPClient, client))
	if err != nil || token.AccessToken == "" || !httpguts.ValidHeaderFieldValue(token.AccessToken) {
		return "", 0, endpoint.describeFailure()
	}
	lifetime := defaultLifetime
	if seconds, err := strconv.ParseFloat(fmt.Sprint(token.Extra("expires_in")), 64); err == nil && seconds > 0 {
		lifetime = time.Duration(min(seconds, 24*time.Hour.Seconds()) * float64(time.Second))
	}
	return token.AccessToken, lifetime, nil
}

func (o OAuth) requestToken(ctx context.Context) (*oauth2.Token, error) {
	if o.PrivateKey != "" {
		grant := jwt.Config{TokenURL: o.TokenURL, Scopes: o.Scopes, Email: o.Issuer, Subject: o.Subject, Audience: o.Audience,
			PrivateKey: []byte(o.PrivateKey), PrivateKeyID: o.KeyID}
		return grant.TokenSource(ctx).Token()
	}
	grant := clientcredentials.Config{TokenURL: o.TokenURL, Scopes: o.Scopes, ClientID: o.ClientID, ClientSecret: o.ClientSecret,
		AuthStyle: oauth2.AuthStyleInHeader, EndpointParams: url.Values{}}
	if o.InBody {
		grant.AuthStyle = oauth2.AuthStyleInParams
	}
	for _, param := range o.Params {
		grant.EndpointParams.Add(param[0], param[1])
	}
	return grant.Token(ctx)
}

// A tokenTransport is an HTTP transport that sends the oauth2 package's requests through
// [httpcall]. This ensures that token requests use the operation's proxy and certificates rather
// than settings from the environment (invariant A1).
type tokenTransport struct {
	ctx    context.Context // stored here because package jwt does not propagate its context
	opts   httpcall.Options
	called bool
	last   httpcall.Answer
}

// RoundTrip implements [http.RoundTripper].
func (e *tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	call := httpcall.Call{Method: r.Method, URL: r.URL.String(), Body: body, Header: [][2]string{{"Accept", "application/json"}}}
	for name := range r.Header {
		call.Header = append(call.Header, [2]string{name, r.Header.Get(name)})
	}
	if e.called, e.last = true, httpcall.Do(e.ctx, call, e.opts); e.last.Sent != httpcall.Answered {
		return nil, errors.New(e.last.Detail)
	}
	header := http.Header{"Content-Type": {e.last.Headers["content-type"]}}
	if bytes.HasPrefix(bytes.TrimSpace(e.last.Body), []byte("{")) {
		// oauth2 would parse a text/plain body as form data
		header.Set("Content-Type", "application/json")
	}
	return &http.Response{StatusCode: e.last.Status, Header: header, Body: io.NopCloser(bytes.NewReader(e.last.Body)), Request: r}, nil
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
