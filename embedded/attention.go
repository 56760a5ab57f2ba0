package embedded

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// attentionTimeout limits how long `ledger.attention` waits for the streams and the projection's store.
const attentionTimeout = 10 * time.Second

// findAttention returns what needs the attention of a user, or of the owner if the caller is nil. After an
// error, the report contains what is known.
func (n *Node) findAttention(ctx context.Context, c *aggregate.Caller, timeout time.Duration) (attention.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x := attention.Sources{Projection: n.store.projection, Now: n.ledger.Instant(), Waits: n.waits, Fingerprint: n.sending.currentFingerprint,
		Concurrency: monitor.AdviseOnConcurrency, OperationFiles: n.dir.Home.OperationFiles, Units: n.dir.Config.DisplayUnits(),
		Refusals: n.allRefusals(), InvalidCertificate: n.describeInvalidCertificate}
	queueErr := n.addRequests(ctx, &x, timeout/2)
	report, err := x.Report(ctx, c)
	return report, errors.Join(queueErr, err)
}

func (n *Node) findAttentionForHealth(c *aggregate.Caller) (attention.Report, error) {
	return n.findAttention(context.Background(), c, droppedTimeout)
}

// addRequests adds the queued and the denied requests to x.
func (n *Node) addRequests(ctx context.Context, x *attention.Sources, timeout time.Duration) error {
	isSilent := n.ledger.Distrusted() == "" && n.store.health.sinceLastResponse() > attentionTimeout
	if isSilent || !n.connections.Ledger.IsConnected() {
		timeout = 0 // do not delay the report of that fault
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var queueErr, denialErr error
	if outage := n.queue.outage.Load(); outage == nil || outage.fault != nil {
		x.Stuck, queueErr = n.queue.watch.Stuck(ctx, n.queue.intake, x.Projection.State(), x.Now)
	}
	if usage := n.describeStorageAbove(lowStorageRatio); usage != "" {
		x.LowStorage = "storage is full or nearly full: " + usage
	}
	x.Denials, denialErr = n.queue.intake.OpenDenials(ctx)
	x.Close, x.Losses = n.queue.intake.CloseDenial, n.lostDenials()
	return errors.Join(queueErr, denialErr)
}

// lowStorageRatio is below 1, because a large request is refused before the storage is completely full.
const lowStorageRatio = 0.9

// describeStorageAbove describes the limits on new effects of which at least the given part is in use.
func (n *Node) describeStorageAbove(ratio float64) string {
	var all []string
	for _, l := range n.capacity.collectLimitUsage() {
		isStorage := slices.Contains([]string{"effect_records", "live_bytes", "log_bytes", "payload_bytes", "disk_reserve"}, l.Name)
		if isStorage && l.Ratio() >= ratio {
			all = append(all, l.Usage)
		}
	}
	return strings.Join(all, "; ")
}

// describeFullStorage describes the storage that has no room for a new effect, or returns "". A store
// can refuse requests without being completely full.
func (n *Node) describeFullStorage() string {
	causes := n.monitor.Refusals.FullCauses()
	if len(causes) == 0 {
		return n.describeStorageAbove(1)
	}
	if usage := n.describeStorageAbove(lowStorageRatio); usage != "" {
		causes = append(causes, usage)
	}
	return "a recent request was refused: " + strings.Join(causes, "; ")
}

// describeFullQueue describes the limits of the queue that now refuse a tenant's requests, or returns "".
func (n *Node) describeFullQueue(tenant events.Tenant) string {
	var all []string
	for _, l := range n.capacity.collectLimitUsage() {
		if l.Name == "request_bytes" && l.Ratio() >= 1 && cmp.Or(l.User.Tenant, tenant) == tenant {
			all = append(all, l.Usage)
		}
	}
	return strings.Join(all, "; ")
}

// serveAttention handles `ledger.attention`.
func (n *Node) serveAttention(ctx context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	s := n.store.projection.State()
	if user, _ := s.User(c.Actor()); !canReadDenials(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read what needs attention")
	}
	if s.Format() < 6 {
		return nil, wire.NewError(wire.Unsupported, "the list of what needs attention requires log format 6; run effectd ledger upgrade")
	}
	if n.peers != nil {
		n.peers.refreshReports(ctx)
	}
	outage := n.checkQueue(ctx)
	report, err := n.findAttention(ctx, &c, attentionTimeout)
	failure, failedAt := n.checkStore()
	if err != nil && failure == "" {
		n.logger.Warn("cannot determine what needs attention", "error", err)
		return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read everything that may need attention; run effectd ledger status, and retry the request")
	}
	reply := report.Reply()
	reply.MayOmit = n.omissionsOfLog()
	if failure != "" {
		reply.Items = slices.Insert(reply.Items, 0, attention.FailedStore(failedAt, failure))
	}
	if usage := n.describeFullStorage(); usage != "" {
		reply.Items = append(reply.Items, attention.FullStorage(s.Head().Time, usage))
	}
	if usage := n.describeFullQueue(c.Tenant); usage != "" {
		reply.Items = append(reply.Items, attention.FullQueue(s.Head().Time, usage))
	}
	if outage = cmp.Or(outage, n.queue.outage.Load()); outage != nil {
		reply.Items = append(reply.Items, outage.item())
	}
	return reply, nil
}

// watchQueue observes whether the queue moves, until ctx is canceled.
func (n *Node) watchQueue(ctx context.Context) {
	for {
		n.checkQueue(ctx)
		// The next round tries again after an error.
		_, _ = n.queue.watch.Stuck(ctx, n.queue.intake, n.store.projection.State(), n.ledger.Instant())
		if !wait.For(ctx, wait.UntilTick(attention.WatchInterval)) {
			return
		}
	}
}

// Waits tells the projection's lists why admitted effects wait.
func (n sharedStanding) Waits(s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return n.waits(s, now)
}

// Fingerprint tells the projection's lists with which secrets an effect would be sent.
func (n sharedStanding) Fingerprint(c *operation.Contract) events.Digest {
	return n.sending.currentFingerprint(c)
}
