package embedded

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// attentionTimeout limits how long `ledger.attention` waits for the streams and the projection's store.
const attentionTimeout = 10 * time.Second

type holdSource = func(context.Context, events.OperationName) (*attention.HoldPage, error)

// findAttention returns what needs the attention of a user, or of the owner if the caller is nil. After an
// error, the report contains what is known.
func (n *Node) findAttention(ctx context.Context, c *aggregate.Caller, timeout time.Duration, holds holdSource) (attention.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x := attention.Sources{Projection: n.store.projection, Now: n.ledger.Instant(), Waits: n.waits, Fingerprint: n.sending.currentFingerprint,
		Concurrency: monitor.AdviseOnConcurrency, OperationFiles: n.dir.Home.OperationFiles, Units: n.dir.Config.DisplayUnits(),
		Refusals: n.allRefusals(), InvalidCertificate: n.describeInvalidCertificate, Holds: holds, Credential: n.resubmissionCredential}
	queueErr := n.addRequests(ctx, &x, timeout/2)
	report, err := x.Report(ctx, c)
	return report, errors.Join(queueErr, err)
}

func (n *Node) resubmissionCredential(id events.EffectID) events.Digest {
	return n.sending.reconciler.Credential(id)
}

func (n *Node) findAttentionForHealth(c *aggregate.Caller) (attention.Report, error) {
	return n.findAttention(context.Background(), c, droppedTimeout, nil)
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
		if l.IsStorage() && l.Ratio() >= ratio {
			all = append(all, l.Usage)
		}
	}
	return strings.Join(all, "; ")
}

// describeFullStorage describes the storage that has no room for a new effect, or returns "". A store
// can refuse requests without being completely full.
func (n *Node) describeFullStorage() string {
	causes := n.monitor.Refusals.FullCauses()
	if len(causes) == 0 && n.describeStorageAbove(1) == "" {
		return ""
	}
	usage := n.describeStorageAbove(lowStorageRatio) // one full store hides the refusals of another
	if len(causes) == 0 {
		return usage
	}
	if usage != "" {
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
func (n *Node) serveAttention(ctx context.Context, c aggregate.Caller, r wire.AttentionRequest) (any, *wire.Error) {
	s := n.store.projection.State()
	if user, _ := s.User(c.Actor()); !canReadDenials(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read what needs attention")
	}
	if s.Format() < 6 {
		return nil, wire.NewError(wire.Unsupported, "the list of what needs attention requires log format 6; run effectd ledger upgrade")
	}
	if r.Held {
		return n.serveHolds(ctx, holdreason.HoldQuery{Caller: c, Cursor: r.Cursor})
	}
	if n.peers != nil {
		n.peers.refreshReports(ctx)
	}
	outage := n.checkQueue(ctx)
	report, err := n.findAttention(ctx, &c, attentionTimeout, func(ctx context.Context, name events.OperationName) (*attention.HoldPage, error) {
		return n.held.List(ctx, holdreason.HoldQuery{Caller: c, Operation: name})
	})
	failure, failedAt := n.checkStore()
	if err != nil && failure == "" {
		n.logger.Warn("cannot determine what needs attention", "error", err)
		return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read everything that may need attention; run effectd ledger status, and retry the request")
	}
	reply := report.Reply()
	reply.MayOmit = n.omissionsOfLog()
	if n.isLeaderAwaitingBackup() {
		reply.Items = slices.Insert(reply.Items, 0, attention.AwaitedBackup(s.Head().Generation()))
	}
	if failure != "" {
		reply.Items = slices.Insert(reply.Items, 0, attention.FailedStore(failedAt, failure))
	}
	if usage := n.describeFullStorage(); usage != "" {
		reply.Items = append(reply.Items, attention.FullStorage(s.Head().Time, usage))
	}
	if usage := n.describeFullQueue(c.Tenant); usage != "" {
		reply.Items = append(reply.Items, attention.FullQueue(s.Head().Time, usage))
	}
	outage = cmp.Or(outage, n.queue.outage.Load())
	if outage != nil {
		reply.Items = append(reply.Items, outage.item())
	}
	reply.Items = append(reply.Items, n.sending.gate.listHeldSends()...)
	return reply, nil
}

// serveHolds handles `ledger.attention` with `held`.
func (n *Node) serveHolds(ctx context.Context, q holdreason.HoldQuery) (any, *wire.Error) {
	position := n.newestState().Head().Last
	page, err := n.held.List(ctx, q)
	switch {
	case errors.Is(err, holdreason.ErrCursor):
		return nil, wire.FieldError(wire.InvalidRequest, "cursor", err.Error())
	case err != nil:
		return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot list the holds: "+err.Error()+"; run effectd ledger status, and retry the request")
	}
	return &wire.Attention{Items: []wire.AttentionItem{}, Holds: page.Holds, Cursor: page.Cursor, MayOmit: n.omissionsOfLog(), Position: position}, nil
}

// recentSends returns a sample of an operation's sends, or none if they cannot be read in time.
func (n *Node) recentSends(s *aggregate.State, t events.Tenant, name events.OperationName) []attention.Send {
	ctx, cancel := context.WithTimeout(context.Background(), droppedTimeout)
	defer cancel()
	all, _ := attention.RecentSends(ctx, n.store.projection, s, t, name, math.MaxInt)
	return all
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
