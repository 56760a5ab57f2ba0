package embedded

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/correction"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queue"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// attentionTimeout limits how long `ledger.attention` waits for the streams and the projection's store.
const attentionTimeout = 10 * time.Second

// droppedTimeout limits how long a health report waits for the projection's store.
//
// If the count takes longer, the last one is used. If that one was zero, a warning says that the
// node could not count, and the gauge is absent.
const droppedTimeout = 2 * time.Second

// An attentionFinder asks the node's components for what needs a person's attention.
type attentionFinder struct {
	dir      *site.Directory
	conn     *nats.Conn
	ledger   *leadership.Authority
	store    *store.Store
	capacity *capacity.Meter
	queue    *queue.Queue
	sending  *sender
	backups  *backups
	peers    *peerHealth
}

// describe gives a view the functions that read the projection's store and the streams on demand.
func (f *attentionFinder) describe(v *monitor.View) {
	v.CountDropped, v.RecentSends = f.countDropped, f.recentSends
	v.FindAttention = func(c *aggregate.Caller) (attention.Report, error) {
		return f.find(context.Background(), c, droppedTimeout, nil)
	}
}

type holdSource = func(context.Context, events.OperationName) (*attention.HoldPage, error)

// find returns what needs the attention of a user, or of the owner if the caller is nil. After an
// error, the report contains what is known.
func (f *attentionFinder) find(ctx context.Context, c *aggregate.Caller, timeout time.Duration, holds holdSource) (attention.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x := attention.Sources{Projection: f.store.Projection, Now: f.ledger.Instant(), Waits: f.sending.waits, Fingerprint: f.sending.currentFingerprint,
		Concurrency: monitor.AdviseOnConcurrency, OperationFiles: f.dir.Home.OperationFiles, Units: f.dir.Config.DisplayUnits(),
		Refusals: f.allRefusals(), InvalidCertificate: f.sending.describeInvalidCertificate, Holds: holds, Credential: f.sending.reconciler.Credential}
	queueErr := f.addRequests(ctx, &x, timeout/2)
	report, err := x.Report(ctx, c)
	return report, errors.Join(queueErr, err)
}

// addRequests adds the queued and the denied requests to x.
func (f *attentionFinder) addRequests(ctx context.Context, x *attention.Sources, timeout time.Duration) error {
	isSilent := f.ledger.Distrusted() == "" && f.store.Silence() > attentionTimeout
	if isSilent || !f.conn.IsConnected() {
		timeout = 0 // do not delay the report of that fault
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if usage := f.capacity.DescribeLowStorage(); usage != "" {
		x.LowStorage = "storage is full or nearly full: " + usage
	}
	return f.queue.AddRequests(ctx, x)
}

// allRefusals returns every node's refusals of producers.
func (f *attentionFinder) allRefusals() []attention.Refusal {
	all := f.queue.OwnRefusals()
	for _, r := range f.peers.knownReports() {
		all = append(all, r.Refusals...)
	}
	return all
}

// serve handles `ledger.attention`.
func (f *attentionFinder) serve(ctx context.Context, c aggregate.Caller, r wire.AttentionRequest) (any, *wire.Error) {
	s := f.store.Projection.State()
	if user, _ := s.User(c.Actor()); !wire.LedgerAttention.Spec().Allows(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read what needs attention")
	}
	if s.Format() < 6 {
		return nil, wire.NewError(wire.Unsupported, "the list of what needs attention requires log format 6; the log switches when a node of this version becomes the leader")
	}
	if r.Held {
		return f.serveHolds(ctx, holdreason.HoldQuery{Caller: c, Cursor: r.Cursor})
	}
	f.peers.refreshReports(ctx)
	outage := f.queue.Check(ctx)
	report, err := f.find(ctx, &c, attentionTimeout, func(ctx context.Context, name events.OperationName) (*attention.HoldPage, error) {
		return f.sending.held.List(ctx, holdreason.HoldQuery{Caller: c, Operation: name})
	})
	failure, failedAt := f.capacity.CheckStore()
	if err != nil && failure == "" {
		f.dir.Options.Logger.Warn("cannot determine what needs attention", "error", err)
		return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read everything that may need attention; run effectd ledger status, and retry the request")
	}
	reply := report.Reply()
	reply.MayOmit = f.store.Omissions()
	if f.backups.isLeaderAwaitingGeneration() {
		reply.Items = slices.Insert(reply.Items, 0, attention.AwaitedBackup(s.Head().Generation()))
	}
	if failure != "" {
		reply.Items = slices.Insert(reply.Items, 0, attention.FailedStore(failedAt, failure))
	}
	if usage := f.capacity.DescribeFullStorage(); usage != "" {
		reply.Items = append(reply.Items, attention.FullStorage(s.Head().Time, usage))
	}
	if usage := f.capacity.DescribeFullQueue(c.Tenant); usage != "" {
		reply.Items = append(reply.Items, attention.FullQueue(s.Head().Time, usage))
	}
	// The tenant main is told too, because the auditor's own may have no operator.
	for _, item := range attention.LostLogAccess(s, func(t events.Tenant) bool { return c.Tenant == t || c.Tenant == events.MainTenant }) {
		reply.Items = append(reply.Items, item.AttentionItem)
	}
	outage = cmp.Or(outage, f.queue.Outage())
	if outage != nil {
		reply.Items = append(reply.Items, outage.Item())
	}
	if since, cause := f.sending.gate.HeldSends(); cause != "" {
		reply.Items = append(reply.Items, attention.QueueOutage(since, correction.Held, cause, wire.AttentionChoice{}))
	}
	return reply, nil
}

// serveHolds handles `ledger.attention` with `held`.
func (f *attentionFinder) serveHolds(ctx context.Context, q holdreason.HoldQuery) (any, *wire.Error) {
	position := f.store.NewestState().Head().Last
	page, err := f.sending.held.List(ctx, q)
	switch {
	case errors.Is(err, holdreason.ErrCursor):
		return nil, wire.FieldError(wire.InvalidRequest, "cursor", err.Error())
	case err != nil:
		return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot list the holds: "+err.Error()+"; run effectd ledger status, and retry the request")
	}
	return &wire.Attention{Items: []wire.AttentionItem{}, Holds: page.Holds, Cursor: page.Cursor, MayOmit: f.store.Omissions(), Position: position}, nil
}

// recentSends returns a sample of an operation's sends, or none if they cannot be read in time.
func (f *attentionFinder) recentSends(s *aggregate.State, t events.Tenant, name events.OperationName) []attention.Send {
	ctx, cancel := context.WithTimeout(context.Background(), droppedTimeout)
	defer cancel()
	all, _ := attention.RecentSends(ctx, f.store.Projection, s, t, name, math.MaxInt)
	return all
}

// countDropped returns the totals of the dropped steps that a user may see, or all of them if the
// caller is nil.
func (f *attentionFinder) countDropped(c *aggregate.Caller) monitor.DroppedCount {
	ctx, cancel := context.WithTimeout(context.Background(), droppedTimeout)
	defer cancel()
	// After an error, the totals are the last known ones. A store that has failed is a finding of its own.
	totals, err := f.store.Projection.Dropped(ctx, c)
	return monitor.DroppedCount{Totals: totals, IsLate: errors.Is(err, context.DeadlineExceeded)}
}
