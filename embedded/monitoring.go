package embedded

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// writerLog is the log with the writer's appends measured.
type writerLog struct {
	*eventlog.Stream
	store   *store
	appends *monitor.Appends
}

// Append implements [eventlog.Log].
func (w writerLog) Append(ctx context.Context, s events.Stored) error {
	began := time.Now()
	w.appends.Begin()
	err := w.Stream.Append(ctx, s)
	w.appends.End(s.Seq, appendFailure(ctx, err))
	if err == nil {
		w.store.health.noteResponse()
		if w.store.monitor != nil {
			w.store.monitor.Appended(time.Since(began))
		}
	}
	return err
}

// projectedLog is the log with the entries that the projection reads counted.
type projectedLog struct {
	*eventlog.Stream
	monitor *monitor.Monitor // nil if metrics are off
}

// Tail implements [eventlog.Log].
func (p projectedLog) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	return p.Stream.Tail(ctx, from, prev, func(e events.Stored) error {
		err := fn(e)
		if err == nil && p.monitor != nil {
			p.monitor.Entry(&e)
		}
		return err
	})
}

// serveWeb listens for whoever asks how the node is.
func (n *Node) serveWeb() error {
	d, listener := n.dir, n.connections.listener
	for _, address := range []string{d.opts.Console, d.opts.Metrics} {
		if address == "" {
			continue
		}
		c := web.Config{Listen: address, AnyPort: d.opts.ConsoleAnyPort && address == d.opts.Console,
			TokenFile: filepath.Join(d.home.KeysDir(), "metrics.token"), Logger: d.opts.Logger}
		exposed := Exposed("http://" + address)
		if exposed && listener != nil {
			c.TLS = listener.config()
		} else if exposed {
			d.opts.Logger.Warn("health and metrics go to other machines without TLS: their token can be read on the way; set tls in effectd.yaml", "address", address)
		}
		s, err := web.Start(c)
		if err != nil {
			return err
		}
		d.onRelease(s.Stop)
		n.web = append(n.web, s)
		s.Health(n.lacks)
		s.Handle("GET /metrics", s.Only(n.monitor.Handler()))
		if address == d.opts.Console && n.announcer.consoleURL == "" {
			if err := n.serveConsole(s, exposed && c.TLS == nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// metricsURL is where Prometheus finds the metrics; empty if nothing listens.
func (n *Node) metricsURL() string {
	if len(n.web) == 0 {
		return ""
	}
	return n.web[len(n.web)-1].URL() + "/metrics"
}

// Live returns nil once the parts that a request passes have answered. Where one of them hangs it
// does not return, or it fails after within: only another start helps then. Whether the node can
// do its part now is another question, which /readyz answers.
func (n *Node) Live(within time.Duration) error {
	n.lacks()
	if n.connections.server == nil {
		return nil // another start brings no other server
	}
	if err := n.connections.answer.FlushTimeout(within); err != nil {
		return fmt.Errorf("the embedded server does not answer: %w", err)
	}
	return nil
}

// lacks says why this node does not do its part now; empty if it does.
func (n *Node) lacks() (all []string) {
	v := n.view()
	for _, f := range v.Findings() {
		if f.Unready {
			all = append(all, f.Says)
		}
	}
	return all
}

// view is how the node stands. It takes no question to a server.
func (n *Node) view() monitor.View {
	at, clock := n.ledger.Now()
	v := monitor.View{State: n.store.projection.State(), Now: at, Distrusted: n.ledger.Distrusted(), ClockTrusted: clock, Leads: n.Writes(), Leaderless: n.member.IsLeaderless(),
		Held: n.capacity.held(), Limits: n.capacity.limits()}
	if v.Distrusted == "" { // else nobody asks the log
		v.LogSilent = n.store.health.silence()
		v.Dispatching = clock && v.Held == "" && n.sending.effects.Active()
	}
	if size := n.capacity.logSize.Load(); size != nil {
		v.LogBytes = size.used
	}
	if b := n.capacity.beside.Load(); b != nil {
		v.Feed.Behind, v.FeedLate = b.behind, b.late
	}
	if n.backup != nil {
		if f := n.backup.fault.Load(); f != nil {
			v.Backup, v.BackupLate = f.err, time.Since(f.since)
		}
	}
	if n.connections.listener != nil {
		v.Certificate = n.connections.listener.now.Load().NotAfter
	}
	v.Problems = n.problems(&v)
	return v
}

// admits reports whether a command asks for the admission of an effect.
func admits(c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.Prepare:
		return c.Admit
	case aggregate.Admit:
		return true
	default:
		return false
	}
}
