package embedded

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// seen is a node as its console sees it.
type seen struct{ node *Node }

// Ask implements [console.Node]. A command is the leader's to decide.
func (s seen) Ask(r endpoint.Request) (any, *wire.Error) {
	n := s.node
	if ledger := n.ledger; n.answers.reads[r.Verb] == nil && !ledger.HasWriter() && ledger.Distrusted() == "" {
		return s.forward(r)
	}
	return n.requests.ask(r)
}

// State implements [console.Node].
func (s seen) State() *aggregate.State { return s.node.store.projection.State() }

// Fresh implements [console.Node].
func (s seen) Fresh(ctx context.Context) { _ = s.node.queries.Fresh(ctx) } // it fails only where the request or the node ends

// Now implements [console.Node].
func (s seen) Now() events.Instant { return s.node.ledger.Instant() }

// Health implements [console.Node].
func (s seen) Health() console.Health {
	n, v := s.node, s.node.view()
	h := console.Health{Node: n.Name(), Standby: !n.ledger.HasWriter(), Failing: monitor.Failing(v.State, v.Now)}
	for _, f := range v.Findings() {
		switch {
		case f.Unready:
			h.Lacks = append(h.Lacks, f.Says)
		case !f.Listed:
			h.Warnings = append(h.Warnings, f.Says)
		}
	}
	return h
}

// Await implements [console.Node].
func (s seen) Await(ctx context.Context, seq uint64) error {
	return s.node.store.projection.AwaitPosition(ctx, events.Position{Seq: seq})
}

// Read implements [console.Node].
func (s seen) Read(ctx context.Context, from uint64, most int) ([]events.Stored, error) {
	return s.node.store.reader().Read(ctx, from, most)
}

// serveConsole adds the console to a server, unless that is open: reached by other machines without TLS.
func (n *Node) serveConsole(s *web.Server, open bool) error {
	if open {
		n.logger.Warn("the console is not served: other machines would reach it without TLS; set tls in effectd.yaml, or listen on 127.0.0.1", "address", s.URL())
		return nil
	}
	at, err := url.Parse(s.URL())
	if err != nil {
		return err
	}
	names := []string{strings.ToLower(at.Hostname())}
	if n.connections.listener != nil {
		names = append(names, strings.ToLower(n.connections.listener.now.Load().Name))
	}
	c, err := console.New(console.Config{Node: seen{n}, Hosts: names, Public: n.dir.config.Console.URL, Logger: n.logger})
	if err != nil {
		return err
	}
	s.Handle("/", c)
	s.OnStop(c.Close)
	if ip := net.ParseIP(at.Hostname()); ip != nil && ip.IsLoopback() {
		name := "localhost"
		if at.Scheme == "https" { // all addresses: people open what the certificate names
			name = names[len(names)-1]
		}
		at.Host = net.JoinHostPort(name, at.Port())
	}
	n.announcer.localConsoleURL = at.String()
	n.announcer.consoleURL = cmp.Or(n.dir.config.Console.URL, n.announcer.localConsoleURL)
	if left := signElsewhere(n.store.projection.State(), n.announcer.consoleURL); len(left) > 0 {
		n.logger.Warn("these users have registered their passkeys at another address of the console, and cannot sign at this one: invite them again, or set console.url in effectd.yaml to that address", "address", n.announcer.consoleURL, "users", left)
	}
	return nil
}
