// Package queue runs a node's request queue, and reports the requests that the log does not show:
// those that are still queued, those that were denied, and the refusals of producers. Package
// aggregate/ledger/intake reads the streams and has the requests decided.
package queue

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A Queue processes the requests in the request stream, and serves reads of the denial stream. Set
// its exported fields, apart from Intake, and then call [Queue.Open].
type Queue struct {
	Dir         *site.Directory
	Connections *site.Connections
	Ledger      *leadership.Authority
	Store       *store.Store
	Monitor     *monitor.Monitor
	Denials     *intake.Denials
	Intake      *intake.Intake

	watch    attention.QueueWatch
	refusals refusalMemory
	trouble  atomic.Value // a string: why the leader has found the queue out of service
	outage   atomic.Pointer[Outage]
}

// Open opens the request stream, whose requests are decided by commands, and loads the restored
// requests and the warnings of the node's last run.
func (q *Queue) Open(ctx context.Context, cfg intake.Config, commands *ledger.Endpoints) {
	own, logger := q.Connections.Server, q.Dir.Options.Logger
	if own != nil {
		cfg.Listener, cfg.Purger = q.Connections.Replies, own
	}
	q.Intake = intake.New(ctx, q.Connections.JS, cfg, commands, q.Denials, logger)
	q.indexRestoredRequests()
	q.loadRefusals()
	if own != nil {
		own.OnExpiredUser(q.noteExpiredUser)
	}
	if off := q.Intake.Off(); off != "" {
		logger.Warn("the request queue is disabled", "reason", off)
	}
}

// HasDenials reports whether the stream of denials is available.
func (q *Queue) HasDenials() bool { return q.Denials.Off() == "" }

// Repair reports and repairs a stopped queue until ctx is canceled.
func (q *Queue) Repair(ctx context.Context) {
	q.Intake.RunRepairs(ctx, func(trouble string) {
		q.trouble.Store(trouble)
		q.Monitor.Update(monitor.Problem{Check: "queue_stream", Message: trouble})
	})
}

// ListDenials handles a request to list the denials in the caller's tenant.
func (q *Queue) ListDenials(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	user, known := q.Store.Projection.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known || !wire.DenialsRead.Spec().Allows(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read denials")
	}
	request, refusal := wire.Decode[wire.DenialListRequest](r.Body)
	if refusal != nil {
		return nil, refusal
	}
	if off := q.Denials.Off(); off != "" {
		return nil, wire.NewError(wire.Unsupported, off)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	page, err := q.Denials.Read(ctx, r.Tenant, request)
	if err != nil {
		q.Dir.Options.Logger.Warn("cannot read denials", "error", err)
		return nil, wire.NewError(wire.LedgerUnavailable, "the list of denials is temporarily unavailable")
	}
	for i := range page.Items {
		if d := &page.Items[i]; d.RequestSeq != 0 && q.isInDoubt(d) {
			d.Advice = wire.AdviceAskOperator
		}
	}
	page.Position = q.Store.Projection.State().Head().Last
	return page, nil
}

// Status returns the status of the queue.
func (q *Queue) Status(ctx context.Context) wire.Intake {
	s := wire.Intake{Reason: q.Intake.Off(), DenialsDropped: q.Denials.Dropped()}
	if trouble, _ := q.trouble.Load().(string); trouble != "" {
		s.Reason = trouble
	}
	if q.Ledger.Distrusted() != "" {
		s.Reason = "the ledger is not trusted"
	}
	if !q.Ledger.HasWriter() {
		s.Reason = "this node is a standby, and only the leader processes queued requests"
	}
	s.Serving = s.Reason == ""
	if !s.Serving {
		return s
	}
	var err error
	if s.Waiting, err = q.Intake.Waiting(ctx); err != nil {
		s.Serving, s.Reason = false, "the stream "+wire.RequestStream+" is not responding"
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		s.Reason = "the stream " + wire.RequestStream + " is missing"
	}
	return s
}

// indexRestoredRequests makes `effect.get` report the restored requests as queued.
func (q *Queue) indexRestoredRequests() {
	_, _ = archive.ReadMessages(site.RestoredRequestsFile(q.Dir.Home.Dir()), func(m archive.Message) error { q.Intake.AddRestored(m); return nil })
}

// Run processes requests until ctx is canceled. A producer's requests that were restored from a backup
// come before its queued ones, and keep their original times.
func (q *Queue) Run(ctx context.Context) {
	file := site.RestoredRequestsFile(q.Dir.Home.Dir())
	var mu sync.Mutex
	var left []archive.Message
	_, damage := archive.ReadMessages(file, func(m archive.Message) error { left = append(left, m); return nil })
	if damage != nil {
		q.Dir.Options.Logger.Error("cannot process the requests restored from the backup", "file", file, "error", damage)
	}
	const check = "queue_restored"
	defer q.Monitor.Clear(check)
	if len(left) > 0 {
		q.Monitor.Raise(monitor.Problem{Check: check, Warning: true, After: aggregate.AttentionGrace, Message: "requests that were restored from " +
			"the backup are not decided yet, and their producers' later requests wait for them; keep " + file + ", because no other node " +
			"or new backup has them; this node's log output has the reason if one of them has to wait"})
	}
	// A producer's requests leave the file before its later ones are decided, so no restart repeats them out of order.
	q.Intake.RunWithRestored(ctx, slices.Clone(left), func(subject string) {
		mu.Lock()
		defer mu.Unlock()
		left = slices.DeleteFunc(left, func(m archive.Message) bool { return m.Subject == subject })
		if len(left) == 0 {
			q.Monitor.Clear(check)
		}
		var err error
		switch {
		case damage != nil: // the file has the only copy of the other requests
		case len(left) == 0:
			err = os.RemoveAll(file)
		default:
			err = archive.ReplaceMessages(file, left)
		}
		if err != nil {
			q.Dir.Options.Logger.Error("cannot update the file of restored requests, so the next start will process them again", "file", file, "error", err)
		}
	})
}
