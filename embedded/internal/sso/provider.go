// Package sso identifies a person through an OpenID provider, using the authorization code flow
// with PKCE.
//
// Invariants:
//
//	I1  The provider is contacted only while a person signs in, so its outage affects nothing else.
//	I2  An identity comes from an ID token that the provider signed for this client and this attempt.
//	I3  No token outlives the attempt, and no error contains one.
package sso

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

const (
	requestTimeout   = 10 * time.Second
	maxResponseBytes = 1 << 20
	discoveryTTL     = time.Minute // how long the provider's metadata and keys are cached
)

// A Provider is the configured OpenID provider. It is safe for concurrent use.
type Provider struct {
	config     home.OIDCConfig
	secret     func() string
	now        func() time.Time
	client     *http.Client
	discovered atomic.Pointer[discovery]
}

type discovery struct {
	*oidc.Provider
	until time.Time
}

// New returns a provider without contacting it. The `secret` function returns the current client
// secret.
func New(c home.OIDCConfig, secret func() string, now func() time.Time) *Provider {
	return &Provider{config: c, secret: secret, now: now, client: &http.Client{Timeout: requestTimeout, Transport: boundedTransport{},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// Config returns the provider's settings.
func (p *Provider) Config() home.OIDCConfig { return p.config }

// boundedTransport refuses unencrypted endpoints on other machines, and limits the size of responses.
type boundedTransport struct{}

func (boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !home.IsSecureURL(r.URL.String()) {
		return nil, errors.New("the provider's endpoint does not use https://")
	}
	r = r.Clone(r.Context())
	r.Close = true // sign-ins are too rare to keep a connection for
	response, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	if d := p.discovered.Load(); d != nil && p.now().Before(d.until) {
		return d.Provider, nil
	}
	found, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.config.Issuer)
	if err != nil {
		return nil, fmt.Errorf("read the provider's metadata: %w", err)
	}
	if !home.IsSecureURL(found.Endpoint().AuthURL) {
		return nil, errors.New("the provider's authorization endpoint does not use https://")
	}
	p.discovered.Store(&discovery{found, p.now().Add(discoveryTTL)})
	return found, nil
}

// An Attempt holds the secrets of one sign-in. The caller must finish it at most once, and only for
// the browser that began it.
type Attempt struct {
	State                     string // the provider returns it with its response
	nonce, verifier, callback string
}

func (p *Provider) oauth(found *oidc.Provider, a Attempt) *oauth2.Config {
	return &oauth2.Config{ClientID: p.config.ClientID, ClientSecret: p.secret(), Endpoint: found.Endpoint(), RedirectURL: a.callback,
		Scopes: []string{oidc.ScopeOpenID, oidc.ScopeEmail}}
}

// Begin returns a new attempt, and the provider's URL to send the browser to. If `signedIn` is an
// email address, the provider responds without showing a page, and fails unless that person is still
// signed in. The address is only a hint, so the caller must compare the identity that is returned.
func (p *Provider) Begin(ctx context.Context, callback, signedIn string) (Attempt, string, error) {
	found, err := p.discover(ctx)
	if err != nil {
		return Attempt{}, "", err
	}
	a := Attempt{State: rand.Text(), nonce: rand.Text(), verifier: oauth2.GenerateVerifier(), callback: callback}
	options := []oauth2.AuthCodeOption{oidc.Nonce(a.nonce), oauth2.S256ChallengeOption(a.verifier)}
	if signedIn != "" {
		options = append(options, oauth2.SetAuthURLParam("prompt", "none"), oauth2.SetAuthURLParam("login_hint", signedIn))
	}
	return a, p.oauth(found, a).AuthCodeURL(a.State, options...), nil
}

// An Identity is an account and its verified, normalized email address.
type Identity struct {
	Account events.Account
	Email   string
}

// Finish exchanges the provider's response, which is the query of the callback, for an identity.
func (p *Provider) Finish(ctx context.Context, a Attempt, response url.Values) (Identity, error) {
	switch {
	case response.Has("iss") && response.Get("iss") != p.config.Issuer: // RFC 9207
		return Identity{}, errors.New("the response comes from another provider")
	case response.Has("error") || response.Get("code") == "":
		return Identity{}, fmt.Errorf("the provider did not sign you in (%.64q)", response.Get("error"))
	}
	found, err := p.discover(ctx)
	if err != nil {
		return Identity{}, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	tokens, err := p.oauth(found, a).Exchange(ctx, response.Get("code"), oauth2.VerifierOption(a.verifier))
	if refused := (*oauth2.RetrieveError)(nil); errors.As(err, &refused) { // its text can include the response's body
		return Identity{}, fmt.Errorf("the provider's token endpoint responded with %s (%.64q)", refused.Response.Status, refused.ErrorCode)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("request the ID token: %w", err)
	}
	subject, c, err := p.verify(ctx, found, a, tokens)
	if err != nil {
		return Identity{}, fmt.Errorf("the ID token is not valid: %w", err)
	}
	// In this flow, a provider may return the email claims only from its UserInfo endpoint.
	if (c.Email == "" || c.Verified == nil) && found.UserInfoEndpoint() != "" {
		switch more, err := fetchClaims(ctx, found, tokens, subject); {
		case err == nil && more.Email != "":
			c = more
		case err != nil && c.Email == "":
			return Identity{}, err
		}
	}
	if err := c.checkEmail(p.config.TrustEmail); err != nil {
		return Identity{}, err
	}
	return Identity{events.Account{Issuer: p.config.Issuer, Subject: subject}, events.NormalizeEmail(c.Email)}, nil
}

type claims struct {
	Email           string `json:"email"`
	Verified        any    `json:"email_verified"` // some providers send a string
	AuthorizedParty string `json:"azp"`
}

// verify checks the ID token's signature, issuer, audience, expiry and nonce (invariant I2).
func (p *Provider) verify(ctx context.Context, found *oidc.Provider, a Attempt, tokens *oauth2.Token) (subject string, c claims, err error) {
	raw, _ := tokens.Extra("id_token").(string)
	id, err := found.Verifier(&oidc.Config{ClientID: p.config.ClientID, Now: p.now}).Verify(ctx, raw)
	if err == nil {
		err = id.Claims(&c)
	}
	switch {
	case err != nil:
		return "", c, err
	case id.Nonce != a.nonce:
		return "", c, errors.New("it was issued for another sign-in")
	case c.AuthorizedParty != p.config.ClientID && (c.AuthorizedParty != "" || len(id.Audience) > 1):
		return "", c, errors.New("it was issued to another client")
	case id.Subject == "":
		return "", c, errors.New("it has no subject")
	}
	return id.Subject, c, nil
}

func fetchClaims(ctx context.Context, found *oidc.Provider, tokens *oauth2.Token, subject string) (c claims, err error) {
	info, err := found.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
	switch {
	case err != nil: // its text can include the response's body
		return c, errors.New("the ID token has no email address, and the request to the provider's UserInfo endpoint failed")
	case info.Subject != subject:
		return c, errors.New("the provider's UserInfo endpoint described another account than the ID token")
	}
	err = info.Claims(&c)
	return c, err
}

func (c claims) checkEmail(trustEmail bool) error {
	switch {
	case c.Email == "":
		return errors.New("the provider did not send an email address; its administrator must allow the scope \"email\"")
	case c.Verified == true || c.Verified == "true" || c.Verified == nil && trustEmail:
		return nil
	case c.Verified == nil:
		return fmt.Errorf("the provider does not state whether %.254q is verified; if it only issues addresses that it controls, the ledger's "+
			"owner can set console.oidc.trust_email", c.Email)
	}
	return fmt.Errorf("the provider has not verified %.254q; verify the address there, and sign in again", c.Email)
}
