package embedded

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector/feed"
)

// requests has every request of a user pass the same steps, in the order of [requests.path].
type requests struct {
	ledger interface {
		State() *aggregate.State
		Now() (at events.Instant, trusted bool)
		Distrusted() string
	}
	taken   func() bool // reports whether this node has taken the ledger over
	traces  *feed.Traces
	tracer  trace.Tracer
	denials step                                                 // notes what is denied and leaves nothing in the log
	replied func(context.Context, endpoint.Request, *wire.Error) // observes each reply
	log     *slog.Logger

	service  *endpoint.Service
	served   map[wire.Verb]endpoint.Serve
	endWaits context.CancelFunc // ends the requests that wait for an effect

	mu       sync.Mutex
	inFlight map[endpoint.Caller]int64 // requests that are not answered yet, reads that wait among them
}

// answers are what serves each verb, by what its requests need.
type answers struct {
	reads    map[wire.Verb]endpoint.Serve // any node answers them, at any time
	proofs   map[wire.Verb]endpoint.Serve // the leader answers them, and decides nothing
	commands map[wire.Verb]endpoint.Serve // the leader decides them
	upgrade  endpoint.Serve
}

// step does its part for a request, and has the next one do the rest.
type step func(next endpoint.Serve) endpoint.Serve

// through is what serves a request after it has passed the steps, in their order.
func through(serve endpoint.Serve, steps ...step) endpoint.Serve {
	for _, s := range slices.Backward(steps) {
		serve = s(serve)
	}
	return serve
}

// path is the way of the requests for each verb. Its last step decodes a request and serves it.
func (q *requests) path(a answers) map[wire.Verb]endpoint.Serve {
	all := map[wire.Verb]endpoint.Serve{}
	for _, verb := range wire.Verbs() {
		all[verb] = through(unsupported, q.count, q.quota, q.user)
	}
	for verb, serve := range a.reads {
		all[verb] = through(serve, q.count, q.quota, q.user)
	}
	for verb, serve := range a.proofs {
		all[verb] = through(serve, q.count, q.quota, q.user)
	}
	for verb, serve := range a.commands {
		all[verb] = through(serve, q.count, q.quota, q.user, q.trace, q.denials, q.fate, q.takeOver)
	}
	all[wire.LedgerUpgrade] = through(a.upgrade, q.count, q.quota, q.user, q.takeOver)
	return all
}

// unsupported answers for the verbs of the contract that this version does not serve.
func unsupported(context.Context, endpoint.Request) (any, *wire.Error) {
	return nil, wire.NewError(wire.Unsupported, "this version of effectd does not serve this verb")
}

// count reports the outcome of each request to the monitor.
func (q *requests) count(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		q.replied(ctx, r, refusal)
		return reply, refusal
	}
}

// quota bounds the requests that a principal has in flight, so that nobody takes up what all
// share (SPEC 12).
func (q *requests) quota(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if !q.begin(r.Caller) {
			return nil, wire.NewError(wire.QuotaExceeded, "the principal has its maximum of requests in flight")
		}
		defer q.end(r.Caller)
		return next(ctx, r)
	}
}

func (q *requests) begin(who endpoint.Caller) bool {
	limit := q.ledger.State().Head().Limits.RequestsInFlight // 0: none
	q.mu.Lock()
	defer q.mu.Unlock()
	if limit > 0 && q.inFlight[who] >= limit {
		return false
	}
	if q.inFlight == nil {
		q.inFlight = map[endpoint.Caller]int64{}
	}
	q.inFlight[who]++
	return true
}

func (q *requests) end(who endpoint.Caller) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.inFlight[who]--; q.inFlight[who] == 0 {
		delete(q.inFlight, who)
	}
}

// user refuses a user whose time is over, also where a server of the owner's still lets it in.
func (q *requests) user(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		at, _ := q.ledger.Now()
		if u, known := q.ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); known && u.Expired(at) {
			return nil, wire.UserExpired(u.ExpiresAt)
		}
		return next(ctx, r)
	}
}

// fate has a node that could not write a command speak for itself alone: where there are others,
// one of them may lead by now, and may have decided the same request.
func (q *requests) fate(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if refusal != nil && refusal.Code == wire.LedgerUnavailable && len(q.ledger.State().Head().Nodes) > 1 {
			return nil, wire.NewError(wire.CommitUnknown, "this node could not write it ("+refusal.Message+"), and another one may have: ask again with the same request")
		}
		return reply, refusal
	}
}

// takeOverWithin is how long a command waits for a take-over that is on its way: it
// follows about a second after the clock is trusted.
const takeOverWithin = 10 * time.Second

// takeOver has a command wait until this life of the node is in the log: what the node decides must
// come after that. To confirm the clock may be what the take-over waits for.
func (q *requests) takeOver(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if r.Verb != wire.LedgerConfirm && !q.taken() {
			if refusal := q.awaitTakeOver(ctx); refusal != nil {
				return nil, refusal
			}
		}
		return next(ctx, r)
	}
}

func (q *requests) awaitTakeOver(ctx context.Context) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, takeOverWithin)
	defer cancel()
	for !q.taken() && q.ledger.Distrusted() == "" {
		if _, trusted := q.ledger.Now(); !trusted {
			return wire.NewError(wire.ClockUntrusted, "the node has not taken the ledger over yet: its clock is not trusted; wait or confirm it")
		}
		if !wait.For(ctx, 20*time.Millisecond) {
			return wire.NewError(wire.LedgerUnavailable, "the node has not taken the ledger over yet")
		}
	}
	return nil
}

// serve answers requests from now on. It returns when the server has taken in what is served. With
// shared every node hears every request, and shared says which one answers it.
func (q *requests) serve(ctx context.Context, conn *nats.Conn, a answers, shared endpoint.Shared) error {
	ctx, q.endWaits = context.WithCancel(context.WithoutCancel(ctx))
	var err error
	if q.service, err = endpoint.New(ctx, conn, Version, q.log); err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	if shared != nil {
		q.service.Share(shared)
	}
	q.served = q.path(a)
	for verb, serve := range q.served {
		if err := q.service.Add(verb, serve); err != nil {
			return err
		}
	}
	if err := q.service.Listen(wire.ExecutorAuthority, wire.AuthorityPattern, q.authorityOf); err != nil {
		return err
	}
	// Only what the server has taken in is served: who is told "ready" is answered.
	if err := conn.FlushTimeout(10 * time.Second); err != nil {
		q.log.Warn("the server has not said that it takes requests", "error", err)
	}
	return nil
}

// ask serves a request that did not come by NATS, in the steps of those that did. Which verbs a role has,
// the NATS server would say.
func (q *requests) ask(r endpoint.Request) (any, *wire.Error) {
	u, known := q.ledger.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known {
		return nil, wire.NotInTable()
	}
	if !slices.Contains(natsserver.Verbs(u.Role), r.Verb) {
		return nil, wire.NewError(wire.Forbidden, "the role "+string(u.Role)+" does not have "+string(r.Verb))
	}
	return q.service.Ask(q.served[r.Verb], r)
}

// authorityOf tells an executor whether the authority of what it is at work on still stands.
func (q *requests) authorityOf(_ context.Context, r endpoint.Request) (any, *wire.Error) {
	tenant, operation, ok := wire.AskedOf(r.Subject)
	if !ok {
		return nil, wire.NoSuchEffect()
	}
	asked, refusal := wire.Decode[wire.AuthorityRequest](r.Body)
	if refusal != nil {
		return nil, refusal
	}
	at, _ := q.ledger.Now()
	return q.ledger.State().Authority(tenant, operation, asked, at)
}

// stop refuses further requests, ends the waits of those that are served, and returns when all are
// answered.
func (q *requests) stop() error {
	stopped := make(chan error, 1)
	go func() { stopped <- q.service.Stop() }()
	q.endWaits()
	return <-stopped
}
