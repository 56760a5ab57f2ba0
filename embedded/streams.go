package embedded

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// A requestQueue processes the requests in the request stream, and serves reads of the denial
// stream.
type requestQueue struct {
	dir        string // the data directory
	logger     *slog.Logger
	ledger     *leadership.Authority
	projection *projector.Projection
	intake     *intake.Intake
	denials    *intake.Denials
	problems   *monitor.Problems
	watch      attention.QueueWatch
	refusals   refusalMemory
	trouble    atomic.Value // a string: why the leader has found the queue out of service
	outage     atomic.Pointer[queueOutage]
}

// HasDenials implements [rulesync.Queue].
func (q *requestQueue) HasDenials() bool { return q.denials.Off() == "" }

// repairQueue reports and repairs a stopped queue until ctx is canceled.
func (n *Node) repairQueue(ctx context.Context) {
	const check = "queue_stream"
	logFormat := func() int { return n.store.projection.State().Format() }
	n.queue.intake.RunRepairs(ctx, logFormat, func(trouble string) {
		n.queue.trouble.Store(trouble)
		if trouble == "" {
			n.monitor.Clear(check)
		} else {
			n.monitor.Raise(monitor.Problem{Check: check, Message: trouble})
		}
	})
}

func canReadDenials(r events.Role) bool { return r == events.RoleOperator || r == events.RoleAuditor }

// listDenials handles a request to list the denials in the caller's tenant.
func (q *requestQueue) listDenials(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	user, known := q.projection.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known || !canReadDenials(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read denials")
	}
	request, refusal := wire.Decode[wire.DenialListRequest](r.Body)
	if refusal != nil {
		return nil, refusal
	}
	if off := q.denials.Off(); off != "" {
		return nil, wire.NewError(wire.Unsupported, off)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	page, err := q.denials.Read(ctx, r.Tenant, request)
	if err != nil {
		q.logger.Warn("cannot read denials", "error", err)
		return nil, wire.NewError(wire.LedgerUnavailable, "the list of denials is temporarily unavailable")
	}
	for i := range page.Items {
		if d := &page.Items[i]; d.RequestSeq != 0 && q.isInDoubt(d) {
			d.Advice = wire.AdviceAskOperator
		}
	}
	page.Position = q.projection.State().Head().Last
	return page, nil
}

// status returns the status of the queue.
func (q *requestQueue) status(ctx context.Context) wire.Intake {
	s := wire.Intake{Reason: q.intake.Off(), DenialsDropped: q.denials.Dropped()}
	if trouble, _ := q.trouble.Load().(string); trouble != "" {
		s.Reason = trouble
	}
	if q.ledger.Distrusted() != "" {
		s.Reason = "the ledger is not trusted"
	}
	if !q.ledger.HasWriter() {
		s.Reason = "this node is a standby, and only the leader processes queued requests"
	}
	s.Serving = s.Reason == ""
	if !s.Serving {
		return s
	}
	var err error
	if s.Waiting, err = q.intake.Waiting(ctx); err != nil {
		s.Serving, s.Reason = false, "the stream "+wire.RequestStream+" is not responding"
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		s.Reason = "the stream " + wire.RequestStream + " is missing"
	}
	return s
}

// feedSource is the subset of the log's methods that the feed needs.
type feedSource interface {
	logReader
	Last(context.Context) (uint64, error)
	Recent(events.Digest) (events.Stored, bool)
}

func (noLog) Last(context.Context) (uint64, error)       { return 0, eventlog.ErrUnavailable }
func (noLog) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }

// newFeed creates the feed. The feed publishes an entry only after the projection has read it, so
// that the feed can get the entry from the log's cache.
func (n *Node) newFeed(traces *feed.Traces) (*feed.Feed, error) {
	s, config := n.store, n.dir.Config
	var log feedSource = noLog{}
	if s.log != nil {
		log = s.log
	}
	cfg := feed.Config{LedgerID: n.dir.Home.LedgerID(), Replicas: n.connections.Replicas(config),
		MaxBytes: int64(config.FeedBytes), MaxAge: time.Duration(config.FeedAge), KeepLimits: !n.dir.Home.HoldsSettings(config), NewEpoch: site.NewID,
		End: func() feed.End {
			head := s.projection.State().Head()
			return feed.End{Seq: head.Seq, Events: head.Events, SHA256: head.SHA256, Archived: head.Archived.Last}
		},
		Await: func(ctx context.Context, seq uint64) error {
			return s.projection.AwaitPosition(ctx, events.Position{Seq: seq})
		},
		Forgotten: func() uint64 { return n.marks.ForgottenArchive(false, 0) },
		Opened:    n.onFeedOpened, Domain: n.connections.Settings.Domain, Traces: traces, Logger: n.logger}
	if n.connections.Server != nil {
		cfg.Frames = func() (io.WriteCloser, error) { return n.connections.Server.Frames(natsserver.Ledger) }
	}
	return feed.New(n.connections.Feed, log, cfg)
}

// onFeedOpened is called when the feed's stream has been opened. It gives auditors access to the
// stream again, in case the stream was recreated.
func (n *Node) onFeedOpened(ctx context.Context) error {
	if own := n.connections.Server; own != nil {
		own.BoundCaches()
	}
	return n.rules.SyncConsumers(ctx)
}
