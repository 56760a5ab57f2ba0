package embedded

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
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// consoleNode adapts a [Node] to [console.Node].
type consoleNode struct{ node *Node }

// Ask implements [console.Node]. A standby forwards commands to the leader.
func (cn consoleNode) Ask(r endpoint.Request) (any, *wire.Error) {
	n := cn.node
	if ledger := n.ledger; n.handlers.reads[r.Verb] == nil && !ledger.HasWriter() && ledger.Distrusted() == "" {
		return cn.forward(r)
	}
	return n.requests.serveLocal(r)
}

// Survey implements [console.Node].
func (cn consoleNode) Survey(ctx context.Context, c aggregate.Caller, r wire.ListRequest, visit func(*wire.Effect)) (bool, *wire.Error) {
	return cn.node.queries.Survey(ctx, c, r, visit)
}

// TaskHistory implements [console.Node].
func (cn consoleNode) TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error) {
	return cn.node.queries.TaskHistory(ctx, c, id, until, most)
}

// State implements [console.Node].
func (cn consoleNode) State() *aggregate.State { return cn.node.store.projection.State() }

// Fresh implements [console.Node]. It ignores any error from waiting for the projection, because
// the wait fails only if the request is canceled or the node stops.
func (cn consoleNode) Fresh(ctx context.Context) { _ = cn.node.queries.Fresh(ctx) }

// Now implements [console.Node].
func (cn consoleNode) Now() events.Instant { return cn.node.ledger.Instant() }

// IsTrusted implements [console.Node].
func (cn consoleNode) IsTrusted() bool { return cn.node.ledger.Distrusted() == "" }

// Health implements [console.Node].
func (cn consoleNode) Health(c aggregate.Caller) console.Health {
	n, v := cn.node, cn.node.healthSnapshot()
	h, all := console.Health{Node: n.Name(), Standby: !n.ledger.HasWriter()}, v.Findings(monitor.ReaderOf(v.State, c))
	h.Lacks, _ = monitor.Lines(all, func(f monitor.Finding) bool { return f.Unready })
	troubles, warnings := monitor.Lines(all, func(f monitor.Finding) bool { return !f.Unready && !f.Listed })
	h.Warnings = slices.Concat(troubles, warnings, prefixWithNodeNames(n.peerReports(), func(r nodeReport) []string { return slices.Concat(r.Troubles, r.Warnings) }))
	for _, f := range all {
		if f.Failure != nil {
			h.Failing = append(h.Failing, *f.Failure)
		}
		if f.Dropped != nil {
			h.Dropped = f.Dropped
		}
	}
	return h
}

// Await implements [console.Node].
func (cn consoleNode) Await(ctx context.Context, seq uint64) error {
	return cn.node.store.projection.AwaitPosition(ctx, events.Position{Seq: seq})
}

// Read implements [console.Node].
func (cn consoleNode) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	return cn.node.store.reader().Read(ctx, from, limit)
}

// serveConsole registers the web console on s. If other machines could reach s without TLS, it logs
// a warning and leaves the console disabled.
func (n *Node) serveConsole(s *web.Server, insecure bool) error {
	if insecure {
		n.logger.Warn("the console is disabled because other machines would be able to reach it without TLS; configure TLS in "+
			"effectd.yaml, or listen on 127.0.0.1", "address", s.URL())
		return nil
	}
	at, err := url.Parse(s.URL())
	if err != nil {
		return err
	}
	names := []string{strings.ToLower(at.Hostname())}
	if cert := n.certificate(); cert != nil {
		names = append(names, strings.ToLower(cert.Current.Load().Name))
	}
	config := console.Config{Node: consoleNode{n}, Hosts: names, Public: n.dir.Config.Console.URL, Home: n.dir.Home,
		Units: n.dir.Config.DisplayUnits(), Logger: n.logger, SessionFile: filepath.Join(n.dir.Home.Dir(), "sessions.json"),
		Lookup: func(ctx context.Context) replay.Lookup { return n.queries.Lookup(ctx) }}
	if err := n.configureSSO(&config); err != nil {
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
	n.announcer.localConsoleURL = at.String()
	n.announcer.consoleURL = cmp.Or(n.dir.Config.Console.URL, n.announcer.localConsoleURL)
	n.announcer.servedConsoleURL.Store(&n.announcer.consoleURL)
	if left := usersWithForeignPasskeys(n.store.projection.State(), n.announcer.consoleURL); len(left) > 0 {
		n.logger.Warn("some users cannot sign with their passkeys, because the passkeys were registered at a different "+
			"console address; invite those users again, or set console.url in effectd.yaml to the previous address", "address", n.announcer.consoleURL, "users", left)
	}
	return nil
}

// configureSSO adds the settings for single sign-on to c, if it is enabled.
func (n *Node) configureSSO(c *console.Config) error {
	h, oidc := n.dir.Home, n.dir.Config.Console.OIDC
	if oidc.Issuer == "" {
		return nil
	}
	c.Provider = sso.New(oidc, func() string {
		if named, err := n.dir.Config.Secret(h.SecretsDir(), oidc.ClientSecret); err == nil {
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
		n.logger.Warn("\"effectd console\" cannot sign in until the node restarts, because its token cannot be saved", "error", err)
	}
	return nil
}
