package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/oauthex"
	"golang.org/x/oauth2"
)

const signInTimeout = 5 * time.Minute

// A Client describes guard to an OAuth provider. Without an ID, guard registers itself.
type Client struct {
	ID, Secret string
	Port       int      // of the redirect URL; any free port if zero
	Scopes     []string // replace the scopes that the server asks for
}

// A setupError reports that a sign-in failed before it had a link to show.
type setupError struct{ error }

// signIn runs the authorization code flow, and puts the result in g.
func (a *account) signIn(g *grant) error {
	if !isProtected(a.resource) {
		return &setupError{errors.New("guard does not sign in over plain HTTP; use an https:// URL, or pass a key with --header-env")}
	}
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", a.Client.Port))
	if err != nil {
		return fmt.Errorf("sign in: %w", err)
	}
	defer func() { _ = listener.Close() }()
	hasLink := false
	config := a.configureClient(listener.Addr())
	config.ScopeFilter = func(asked []string) []string {
		if len(a.Client.Scopes) > 0 {
			return slices.Clone(a.Client.Scopes)
		}
		return slices.Concat(g.Scopes, asked)
	}
	config.AuthorizationCodeFetcher = func(ctx context.Context, args *auth.AuthorizationArgs) (*auth.AuthorizationResult, error) {
		link, err := url.Parse(args.URL)
		if err != nil || !isProtected(link) {
			return nil, errors.New("the provider's sign-in page does not have an https:// URL")
		}
		g.Resource, hasLink = link.Query().Get("resource"), true
		return a.awaitCode(ctx, listener, link)
	}
	config.NewTokenSource = func(_ context.Context, c *oauth2.Config, t *oauth2.Token) (oauth2.TokenSource, error) {
		g.TokenURL, g.AuthStyle, g.ClientID, g.ClientSecret, g.Scopes = c.Endpoint.TokenURL, c.Endpoint.AuthStyle, c.ClientID, c.ClientSecret, c.Scopes
		if c.ClientSecret == "" {
			g.AuthStyle = oauth2.AuthStyleInParams
		}
		g.setToken(t)
		return oauth2.StaticTokenSource(t), nil
	}
	handler, err := auth.NewAuthorizationCodeHandler(config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.ctx, signInTimeout)
	defer cancel()
	resource, challenge := a.findResource(ctx, config.Client, g.Challenge)
	refusal := &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{"Www-Authenticate": challenge}, Body: http.NoBody}
	err = handler.Authorize(ctx, &http.Request{URL: resource}, refusal)
	switch {
	case err == nil:
		return nil
	case hasLink:
		return fmt.Errorf("sign in to %s: %s; for a new link, connect again, or run effectd guard FILE --only SERVER", a.resource.Host, a.describe(err))
	}
	return &setupError{fmt.Errorf("an OAuth sign-in could not start (%s); if the server needs a key or a registered client, pass --header-env or --oauth-client-id", a.describe(err))}
}

func (a *account) configureClient(callback net.Addr) *auth.AuthorizationCodeHandlerConfig {
	config := &auth.AuthorizationCodeHandlerConfig{RedirectURL: fmt.Sprintf("http://%s/callback", callback), RequestRefreshToken: true,
		AcceptUnadvertisedIss: true, Client: &http.Client{Transport: a.transport, Timeout: requestTimeout}}
	if a.Client.Port != 0 { // the form that is registered for Claude Code
		config.RedirectURL = fmt.Sprintf("http://localhost:%d/callback", a.Client.Port)
	}
	if a.Client.ID == "" {
		config.DynamicClientRegistrationConfig = &auth.DynamicClientRegistrationConfig{Metadata: &oauthex.ClientRegistrationMetadata{
			ClientName: "effectd guard", RedirectURIs: []string{config.RedirectURL}, TokenEndpointAuthMethod: "none",
			GrantTypes: []string{"authorization_code", "refresh_token"}, ResponseTypes: []string{"code"}}}
		return config
	}
	config.PreregisteredClient = &oauthex.ClientCredentials{ClientID: a.Client.ID}
	if a.Client.Secret != "" {
		config.PreregisteredClient.ClientSecretAuth = &oauthex.ClientSecretAuth{ClientSecret: a.Client.Secret}
	}
	return config
}

// awaitCode shows the link, and waits for the browser to return with the link's state.
func (a *account) awaitCode(ctx context.Context, listener net.Listener, link *url.URL) (*auth.AuthorizationResult, error) {
	asked, returned := link.Query(), make(chan url.Values, 1)
	if slices.Contains(strings.Fields(asked.Get("scope")), "offline_access") && !asked.Has("prompt") {
		link.RawQuery += "&prompt=consent" // OpenID Connect ignores that scope otherwise
	}
	server := &http.Server{ReadHeaderTimeout: stepTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("state") != asked.Get("state") {
			http.Error(w, "This is not the sign-in that effectd guard is waiting for. Use the newest link.", http.StatusBadRequest)
			return
		}
		_, _ = fmt.Fprintln(w, "effectd guard has received the provider's response. You can close this tab.")
		select {
		case returned <- r.URL.Query():
		default:
		}
	})}
	go func() { _ = server.Serve(listener) }()
	defer func() {
		ctx, cancel := context.WithTimeout(ctx, closeTimeout)
		defer cancel()
		_, _ = server.Shutdown(ctx), server.Close()
	}()
	a.ShowSignIn(link.String())
	select {
	case q := <-returned:
		if q.Get("code") == "" {
			return nil, fmt.Errorf("the provider returned the error %q", errorCodePattern.FindString(q.Get("error")))
		}
		return &auth.AuthorizationResult{Code: q.Get("code"), State: q.Get("state"), Iss: q.Get("iss")}, nil
	case <-ctx.Done():
		return nil, errors.New("nobody signed in before the link expired")
	}
}

// isProtected reports whether requests to a URL are encrypted or stay on this machine.
func isProtected(u *url.URL) bool {
	if u.Scheme == "http" {
		return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	}
	return u.Scheme == "https"
}

var (
	errorCodePattern = regexp.MustCompile(`^[a-z_]{1,32}$`)
	// quotedPattern matches the query of a URL, and a response's body.
	quotedPattern = regexp.MustCompile(`\?[^\s"]*|(?s)[:( ]*[{<\n].*`)
)

// describe returns a library's error without the parts that can hold a credential.
func (a *account) describe(err error) string {
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return strings.TrimSpace(fmt.Sprintf("the provider responded with HTTP status %d %s", refusal.Response.StatusCode, errorCodePattern.FindString(refusal.ErrorCode)))
	}
	text := quotedPattern.ReplaceAllString(err.Error(), "")
	if path := strings.TrimSuffix(a.resource.EscapedPath(), "/"); len(path) > len("/mcp/") {
		text = strings.ReplaceAll(text, path, "/…")
	}
	return text
}
