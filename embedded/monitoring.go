package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// writerLog wraps the log to measure the writer's appends.
type writerLog struct {
	*eventlog.Stream
	store   *store
	appends *monitor.Appends
}

// Append implements [eventlog.Log].
func (w writerLog) Append(ctx context.Context, s events.Stored) error {
	began := time.Now()
	w.store.appending.Lock()
	defer w.store.appending.Unlock()
	w.appends.Begin()
	err := w.Stream.Append(ctx, s)
	w.appends.End(s.Seq, filterAppendFailure(ctx, err))
	if err == nil {
		w.store.health.recordResponse()
		if w.store.monitor != nil {
			w.store.monitor.Appended(time.Since(began))
		}
	}
	return err
}

// projectedLog wraps the log to count the entries that the projection reads, and to write a log
// line for each new alarm.
type projectedLog struct {
	credentialLog
	monitor *monitor.Monitor // nil if metrics are off
	logger  *slog.Logger
	// opened is the time at which the node opened its store. Older entries are being replayed.
	opened   events.Instant
	onEntry  func(*events.Stored) // may be nil
	logHolds func()               // logs the holds that the entries so far have begun or ended
}

// Tail implements [eventlog.Log].
func (p projectedLog) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	return p.credentialLog.Tail(ctx, from, prev, func(e events.Stored) error {
		err := fn(e)
		if err == nil && p.monitor != nil {
			p.monitor.Entry(&e)
		}
		if err == nil && e.Time >= p.opened {
			p.logAlarms(&e)
			p.logHolds()
			if p.onEntry != nil {
				p.onEntry(&e)
			}
		}
		return err
	})
}

func (p projectedLog) logAlarms(e *events.Stored) {
	for i := range e.Events {
		switch ev := &e.Events[i]; d := ev.Data.(type) {
		case events.Contradicted:
			p.logger.Error("an effect is contradicted by later evidence; run effectd list --contradicted",
				"tenant", ev.Tenant, "operation", ev.Operation, "effect", ev.EffectID, "differs", d.Differs)
		case events.EvidenceUnapplied:
			p.logger.Warn("evidence for an effect could not be applied; run effectd ledger status",
				"tenant", ev.Tenant, "operation", ev.Operation, "effect", ev.EffectID, "cause", d.Cause)
		default:
		}
	}
}

// serveWeb starts the HTTP servers for health checks, metrics, the console and the API.
func (n *Node) serveWeb() error {
	d := n.dir
	for _, address := range []string{d.Options.Console, d.Options.Metrics} {
		if address == "" {
			continue
		}
		c := web.Config{Listen: address, AnyPort: d.Options.ConsoleAnyPort && address == d.Options.Console,
			TokenFile: d.Home.MetricsTokenFile(), Logger: d.Options.Logger}
		exposed := site.Exposed("http://" + address)
		listener := n.connections.Cert
		if exposed && address == d.Options.Console {
			// The files may be only on the external NATS servers, whose configuration "tls" also describes.
			if err := n.loadWebCert(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("serve the console: %w", err)
			}
			listener = n.certificate()
		}
		if exposed && listener != nil {
			c.TLS = listener.Config()
		} else if exposed {
			remedy := "configure TLS in effectd.yaml"
			if n.connections.Server == nil && address != d.Options.Console {
				remedy += ", and use --console instead of --metrics"
			}
			d.Options.Logger.Warn("the health and metrics endpoints are exposed to other machines without TLS, so the metrics "+
				"token can be intercepted; "+remedy, "address", address)
		}
		s, err := web.Start(c)
		if err != nil {
			return err
		}
		d.OnRelease(s.Stop)
		n.web = append(n.web, s)
		s.Health(n.unreadyReasons)
		s.Handle("GET /metrics", s.Only(n.monitor.Handler()))
		s.Handle("GET /findings", s.OnlyWithToken(http.HandlerFunc(n.serveFindings)))
		if address == d.Options.Console && len(n.web) == 1 {
			n.mountAPI(s, exposed && c.TLS == nil)
			if err := n.serveConsole(s, exposed && c.TLS == nil); err != nil {
				return err
			}
		}
	}
	return n.serveAPI()
}

// metricsURL returns the URL of the Prometheus metrics, or "" if they are not served.
func (n *Node) metricsURL() string {
	if len(n.web) == 0 {
		return ""
	}
	return n.web[len(n.web)-1].URL() + "/metrics"
}

// Live is the node's liveness check. It returns nil once every component involved in serving
// requests has responded. If a component hangs, Live blocks or times out, and the node must be
// restarted to recover. Readiness is reported separately, by the /readyz endpoint.
func (n *Node) Live(within time.Duration) error {
	n.unreadyReasons()
	if n.connections.Server == nil {
		return nil // restarting this node would not fix a problem with an external server
	}
	if err := n.connections.Replies.FlushTimeout(within); err != nil {
		return fmt.Errorf("the embedded NATS server is not responding: %w", err)
	}
	return nil
}

// unreadyReasons returns why this node is not ready, or nil if it is ready.
func (n *Node) unreadyReasons() (all []string) {
	v := n.healthSnapshot()
	for _, f := range v.LocalFindings() {
		if f.Unready {
			all = append(all, f.Message)
		}
	}
	return all
}

// healthSnapshot returns a snapshot of the node's health without contacting any server.
func (n *Node) healthSnapshot() monitor.View {
	at, clock := n.ledger.Now()
	verdict := n.marks.Verdict()
	v := monitor.View{State: n.store.projection.State(), Now: at, Units: n.dir.Config.DisplayUnits(), Distrusted: verdict.Reason, Cause: verdict.Cause, Remedy: verdict.Remedy,
		DataDir: n.dir.Home.Dir(), ClockTrusted: clock, Leads: n.Writes(), IsStandby: !n.ledger.HasWriter(), Leaderless: n.member.IsLeaderless(),
		Held: n.capacity.claimsBlockedReason(), Limits: n.capacity.collectLimitUsage()}
	if v.Distrusted == "" { // a node that does not trust its log does not poll it
		v.LogSilent = n.store.health.sinceLastResponse()
		v.Dispatching = clock && v.Held == "" && n.sending.effects.Active()
	}
	if pool := n.connections.Pool; pool != nil {
		v.ConnectError = pool.ConnectError()
	}
	if size := n.capacity.logSize.Load(); size != nil {
		v.LogBytes = size.used
	}
	if b := n.capacity.aux.Load(); b != nil {
		v.Feed.Behind, v.FeedLate, v.AuditConsumers = b.behind, b.late, b.consumers
	}
	if all := n.recreatedConsumers.Load(); all != nil {
		v.RecreatedConsumers = *all
	}
	if n.backup != nil {
		v.BackupLate, v.Backup = n.backup.Failure()
	}
	if cert := n.certificate(); cert != nil {
		v.Certificate = cert.Current.Load().NotAfter
	}
	n.addEnds(&v)
	v.CountDropped, v.FindAttention, v.CountFailing = n.countDropped, n.findAttentionForHealth, n.held.CountFailing
	v.FailsAlone, v.RecentSends = n.held.FailsAlone, n.recentSends
	v.Overflows, v.IsQueueOut = n.queue.intake.Overflows(), n.queue.outage.Load() != nil
	v.Problems, v.TaskRefusals = n.problems(&v), n.monitor.Tasks.Recent(at)
	if n.backup != nil {
		v.Problems = append(v.Problems, n.backup.QueueProblems()...)
	}
	for _, r := range n.peerReports() {
		v.TaskRefusals = append(v.TaskRefusals, r.TaskRefusals...)
	}
	return v
}

// isAdmission reports whether c requests the admission of an effect.
func isAdmission(c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.Prepare:
		return c.Admit
	case aggregate.Admit:
		return true
	default:
		return false
	}
}
