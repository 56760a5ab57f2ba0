package listener

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// serveConsole registers the web console on s. If other machines could reach s without TLS, it logs
// a warning and leaves the console disabled.
func (l *Set) serveConsole(s *web.Server, insecure bool) error {
	if insecure {
		l.Dir.Options.Logger.Warn("the console is disabled because other machines would be able to reach it without TLS; configure TLS in "+
			"effectd.yaml, or listen on 127.0.0.1", "address", s.URL())
		return nil
	}
	at, err := url.Parse(s.URL())
	if err != nil {
		return err
	}
	names := []string{strings.ToLower(at.Hostname())}
	if cert := l.Certificate(); cert != nil {
		names = append(names, strings.ToLower(cert.Current.Load().Name))
	}
	config := console.Config{Node: l.Console, Hosts: names, Public: l.Dir.Config.Console.URL, Home: l.Dir.Home,
		Units: l.Dir.Config.DisplayUnits(), Logger: l.Dir.Options.Logger, SessionFile: filepath.Join(l.Dir.Home.Dir(), "sessions.json"), Lookup: l.Lookup}
	if err := l.configureSSO(&config); err != nil {
		return err
	}
	c, err := console.New(config)
	if err != nil {
		return err
	}
	s.Handle("/", c)
	s.OnStop(c.Close)
	if ip := net.ParseIP(at.Hostname()); ip != nil && ip.IsLoopback() {
		name := "localhost"
		// Use the certificate's host name, because the server listens on all addresses.
		if at.Scheme == "https" {
			name = names[len(names)-1]
		}
		at.Host = net.JoinHostPort(name, at.Port())
	}
	l.LocalConsoleURL = at.String()
	l.ConsoleURL = cmp.Or(l.Dir.Config.Console.URL, l.LocalConsoleURL)
	l.servedConsoleURL.Store(&l.ConsoleURL)
	if left := usersWithForeignPasskeys(l.State(), l.ConsoleURL); len(left) > 0 {
		l.Dir.Options.Logger.Warn("some users cannot sign with their passkeys, because the passkeys were registered at a different "+
			"console address; invite those users again, or set console.url in effectd.yaml to the previous address", "address", l.ConsoleURL, "users", left)
	}
	return nil
}

// configureSSO adds the settings for single sign-on to c, if it is enabled.
func (l *Set) configureSSO(c *console.Config) error {
	h, oidc := l.Dir.Home, l.Dir.Config.Console.OIDC
	if oidc.Issuer == "" {
		return nil
	}
	c.Provider = sso.New(oidc, func() string {
		if named, err := l.Dir.Config.Secret(h.SecretsDir(), oidc.ClientSecret); err == nil {
			return named
		}
		return oidc.ClientSecret
	}, time.Now)
	if !oidc.Required {
		return nil
	}
	var err error
	c.LocalToken, err = home.Token(h.ConsoleTokenFile())
	if c.LocalToken == "" {
		return fmt.Errorf("console: %w", err)
	}
	if err != nil { // a full disk must not keep the node from starting
		l.Dir.Options.Logger.Warn("\"effectd console\" cannot sign in until the node restarts, because its token cannot be saved", "error", err)
	}
	return nil
}

// usersWithForeignPasskeys returns the users whose passkeys were all registered at other origins.
func usersWithForeignPasskeys(s *aggregate.State, origin string) (all []events.Actor) {
	for _, u := range s.Users() {
		if has := s.Passkeys(u); len(has) > 0 && !slices.ContainsFunc(has, func(p events.Passkey) bool { return p.Origin == origin }) {
			all = append(all, events.ActorOf(u.Tenant, u.Principal))
		}
	}
	slices.Sort(all)
	return all
}

// AddApprovalURL is middleware that adds the console's address to a reply about an effect that is
// waiting for approval. The address contains no credential, because the producer receives it.
func (l *Set) AddApprovalURL(next endpoint.Serve) endpoint.Serve {
	withURL := func(v *wire.Effect) *wire.Effect {
		if v == nil || v.State != wire.StatePrepared {
			return v
		}
		console := l.Dir.Config.Console.URL // set even if another node serves the console
		if served := l.servedConsoleURL.Load(); served != nil {
			console = *served
		}
		if console == "" {
			return v
		}
		copied := *v // the original may be shared with other callers
		copied.ApprovalURL = console + "/effects/" + string(v.EffectID)
		return &copied
	}
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if v, ok := reply.(*wire.Effect); ok {
			reply = withURL(v)
		}
		if refusal != nil && refusal.Effect != nil {
			copied := *refusal
			copied.Effect = withURL(refusal.Effect)
			refusal = &copied
		}
		return reply, refusal
	}
}
