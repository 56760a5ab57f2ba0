package api

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// requestServer serves the API requests that users send to the node. Each request passes through
// the middleware that [requestServer.routes] sets up.
type requestServer struct {
	ledger interface {
		State() *aggregate.State
		Now() (at events.Instant, trusted bool)
		Distrusted() string
	}
	hasTakenOver   func() bool // reports whether this node has completed its takeover
	hasStoppedWork func() bool // reports whether this node is stopping, and accepts no new work
	isStillLeader  func(context.Context) bool
	awaitsBackup   func() bool // reports whether sends wait for a new generation of the backup
	// currentState returns the state at the end of the log, which the ledger's state can lag behind.
	currentState func(context.Context) (*aggregate.State, error)
	tracer       trace.Tracer
	// denials is the middleware that records refused requests for which no log entry is written.
	denials Middleware
	// called for each request that has no usable reply subject
	dropped func(endpoint.Request)
	// called with the outcome of each request
	replied func(context.Context, endpoint.Request, *wire.Error)
	log     *slog.Logger

	service     *endpoint.Service
	byVerb      map[wire.Verb]endpoint.Serve
	cancelWaits context.CancelFunc // cancels the requests that are waiting for an effect to change

	bandwidth bandwidthLimiter

	mu sync.Mutex
	// number of unanswered requests per caller, including long polls
	inFlight map[inFlightKey]int64
}

// An inFlightKey identifies requests that share a limit. Requests for changes are counted
// separately, because they are usually waiting, and must not keep a producer from submitting.
type inFlightKey struct {
	endpoint.Caller
	isChanges bool
}

// A Middleware wraps a request handler.
type Middleware func(next endpoint.Serve) endpoint.Serve

// Chain wraps a handler in middleware. The first middleware runs first.
func Chain(serve endpoint.Serve, steps ...Middleware) endpoint.Serve {
	for _, s := range slices.Backward(steps) {
		serve = s(serve)
	}
	return serve
}

// routes returns the handler of each verb, wrapped in its middleware. The innermost handler decodes
// the request and serves it.
func (rs *requestServer) routes(a Handlers) map[wire.Verb]endpoint.Serve {
	all := map[wire.Verb]endpoint.Serve{}
	for _, verb := range wire.Verbs() {
		all[verb] = Chain(serveUnsupported, rs.observe, rs.limitInFlight, rs.bandwidth.limit, rs.rejectExpiredUser)
	}
	for verb, serve := range a.Reads {
		all[verb] = Chain(serve, rs.observe, rs.limitInFlight, rs.bandwidth.limit, rs.rejectExpiredUser)
	}
	for verb, serve := range a.Proofs {
		all[verb] = Chain(serve, rs.observe, rs.limitInFlight, rs.bandwidth.limit, rs.rejectExpiredUser, rs.refuseNewWork)
	}
	for verb, serve := range a.Commands {
		all[verb] = Chain(serve, rs.observe, rs.limitInFlight, rs.bandwidth.limit, rs.rejectExpiredUser, rs.refuseNewWork,
			rs.withTracing, rs.denials, rs.markCommitUnknown, rs.requireTakeOver)
	}
	all[wire.LedgerUpgrade] = Chain(a.Upgrade, rs.observe, rs.limitInFlight, rs.bandwidth.limit, rs.rejectExpiredUser, rs.refuseNewWork, rs.requireTakeOver)
	for verb, serve := range all {
		all[verb] = rs.explainAbsence(serve)
	}
	return all
}

// explainAbsence warns that an effect which was not found may have happened, if the log may have
// lost it.
func (rs *requestServer) explainAbsence(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		// A request that creates an effect gets unknown_run only for another user's run.
		createsEffect := r.Verb == wire.EffectPrepare || r.Verb == wire.EffectSubmit || r.Verb == wire.EffectBegin
		if refusal == nil || createsEffect {
			return reply, refusal
		}
		return reply, rs.ledger.State().ExplainAbsence(refusal, rs.ledger.Distrusted() == "")
	}
}

// serveUnsupported refuses the verbs that the protocol defines but this version does not serve.
func serveUnsupported(context.Context, endpoint.Request) (any, *wire.Error) {
	return nil, wire.NewError(wire.Unsupported, "this version of effectd does not support this type of request")
}

// inWallTime converts the times in a reply that leaves the node. The console does not use it, because
// it combines replies with the state, and converts a time when it shows it.
func (rs *requestServer) inWallTime(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		clock := rs.ledger.State().Head().Clock
		return walltime.Convert(clock, reply), walltime.Convert(clock, refusal)
	}
}

// observe reports the outcome of each request to the monitor.
func (rs *requestServer) observe(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		rs.replied(ctx, r, refusal)
		return reply, refusal
	}
}

// limitInFlight limits the requests that each principal has in flight, so that one principal cannot
// exhaust shared resources (specification section 12).
func (rs *requestServer) limitInFlight(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		who := inFlightKey{r.Caller, r.Verb == wire.EffectChanges}
		if !rs.acquire(who) {
			return nil, wire.NewError(wire.QuotaExceeded, "this user has reached the limit on concurrent requests")
		}
		defer rs.release(who)
		return next(ctx, r)
	}
}

func (rs *requestServer) acquire(who inFlightKey) bool {
	limit := rs.ledger.State().Head().Limits.RequestsInFlight // 0 means unlimited
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if limit > 0 && rs.inFlight[who] >= limit {
		return false
	}
	if rs.inFlight == nil {
		rs.inFlight = map[inFlightKey]int64{}
	}
	rs.inFlight[who]++
	return true
}

func (rs *requestServer) release(who inFlightKey) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.inFlight[who]--
	if rs.inFlight[who] == 0 {
		delete(rs.inFlight, who)
	}
}

// rejectExpiredUser refuses an expired user, even if an external server still accepts the user's
// connection.
func (rs *requestServer) rejectExpiredUser(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		at, _ := rs.ledger.Now()
		if u, known := rs.ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); known && u.Expired(at) {
			return nil, wire.UserExpired(rs.ledger.State().Head().Clock.WallTime(u.ExpiresAt))
		}
		return next(ctx, r)
	}
}

// withholdFromNextUser replaces the reply to a request that has outlasted its user, because the inbox
// now belongs to the name's next user.
func (rs *requestServer) withholdFromNextUser(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		name := events.ActorOf(r.Tenant, r.Principal)
		sender, wasKnown := rs.ledger.State().User(name)
		reply, refusal := next(ctx, r)
		if owner, isKnown := rs.ledger.State().User(name); wasKnown && isKnown && owner.Identity() != sender.Identity() {
			return nil, wire.NewError(wire.CommitUnknown, "the user's name was given to another user while the request was served, so "+
				"the reply is withheld; ask an operator whether the request took effect")
		}
		return reply, refusal
	}
}

// markCommitUnknown turns ledger_unavailable into commit_unknown if the ledger has more than one
// node. This node did not write the command, but every node receives every request, so a new leader
// may have committed it.
//
// A call that waits for the backup is exempt if the log confirms that there is no new leader. A
// restored log always lists the lost node too.
func (rs *requestServer) markCommitUnknown(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		isWaitingCall := r.Verb == wire.EffectBegin && rs.awaitsBackup()
		reply, refusal := next(ctx, r)
		if refusal == nil || refusal.Code != wire.LedgerUnavailable {
			return reply, refusal
		}
		if isWaitingCall && refusal.DueTo == "" && rs.isStillLeader(ctx) {
			return nil, wire.NewError(wire.LedgerUnavailable, "calls wait until the backup has a new generation, so this one was not "+
				"granted; retry the same request")
		}
		if len(rs.ledger.State().Head().Nodes) > 1 {
			return nil, wire.NewError(wire.CommitUnknown, "this node could not commit the request ("+refusal.Message+"), but another node may have committed it; retry the same request")
		}
		return reply, refusal
	}
}

// takeOverTimeout is how long a command waits for this node to finish taking over as the leader. A
// takeover starts about a second after the node's clock becomes trusted.
const takeOverTimeout = 10 * time.Second

// requireTakeOver delays a command until the log has recorded this node's takeover, because the
// node must not decide any commands before that entry. The command that confirms the clock also
// runs beforehand, because the takeover may be waiting for it, and it is not durable until then.
func (rs *requestServer) requireTakeOver(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if rs.hasTakenOver() {
			return next(ctx, r)
		}
		if r.Verb == wire.LedgerConfirm {
			// The writer of a former leader takes the confirmation, but decides nothing yet.
			if _, refusal := next(ctx, r); refusal != nil && refusal.Code != wire.LedgerUnavailable {
				return nil, refusal
			}
		}
		if refusal := rs.awaitTakeOver(ctx); refusal != nil {
			return nil, refusal
		}
		return next(ctx, r)
	}
}

func (rs *requestServer) awaitTakeOver(ctx context.Context) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, takeOverTimeout)
	defer cancel()
	for !rs.hasTakenOver() && rs.ledger.Distrusted() == "" {
		if _, trusted := rs.ledger.Now(); !trusted {
			return wire.NewError(wire.ClockUntrusted, "this node has not become the leader yet, because its clock is not "+
				"trusted; wait until the clock is trusted, or confirm that the time is correct")
		}
		if !wait.For(ctx, 20*time.Millisecond) {
			return wire.NewError(wire.LedgerUnavailable, "the node has not become the leader yet")
		}
	}
	return nil
}

// serve implements [API.Listen].
func (rs *requestServer) serve(ctx context.Context, conn *nats.Conn, a Handlers, shared endpoint.Shared) error {
	ctx, rs.cancelWaits = context.WithCancel(context.WithoutCancel(ctx))
	var err error
	if rs.service, err = endpoint.New(ctx, conn, site.Version, rs.log); err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	if shared != nil {
		rs.service.Share(shared)
	}
	rs.service.OnDrop(rs.dropped)
	rs.service.RestrictReplies(rs.mayAskAuthority)
	rs.byVerb = rs.routes(a)
	for verb, serve := range rs.byVerb {
		if err := rs.service.Add(verb, Chain(serve, rs.withholdFromNextUser, rs.inWallTime)); err != nil {
			return err
		}
	}
	if err := rs.service.Listen(wire.ExecutorAuthority, wire.AuthorityPattern, Chain(rs.serveAuthority, rs.inWallTime, rs.explainAbsence)); err != nil {
		return err
	}
	// Flush the subscriptions, so that a client that sees "ready" gets a reply.
	if err := conn.FlushTimeout(10 * time.Second); err != nil {
		rs.log.Warn("the NATS server has not confirmed the request subscriptions", "error", err)
	}
	return nil
}

// serveLocal serves a request that did not arrive over NATS, using the same middleware as a NATS
// request. It also checks that the user's role permits the verb, because the request bypassed the
// NATS server's authorization.
func (rs *requestServer) serveLocal(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	u, known := rs.ledger.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known {
		return nil, wire.NotInTable()
	}
	if !r.Verb.Spec().Allows(u.Role) {
		return nil, wire.NewError(wire.Forbidden, "the "+string(u.Role)+" role is not allowed to call "+string(r.Verb))
	}
	if r.Verb.Spec().ExposesLog {
		return nil, wire.NewError(wire.Forbidden, string(r.Verb)+" is available only on NATS")
	}
	return rs.callHandler(ctx, rs.byVerb[r.Verb], r)
}

// serveInWallTime is like [requestServer.serveLocal], but replies with wall-clock times.
func (rs *requestServer) serveInWallTime(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	return rs.inWallTime(rs.serveLocal)(ctx, r)
}

// callHandler calls a handler in-process, subject to the same limits as requests that arrive over
// NATS. The handler's context is canceled when ctx is canceled or the node stops.
func (rs *requestServer) callHandler(ctx context.Context, serve endpoint.Serve, r endpoint.Request) (any, *wire.Error) {
	return rs.service.Ask(func(serving context.Context, r endpoint.Request) (any, *wire.Error) {
		serving, cancel := context.WithCancel(serving)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		return serve(serving, r)
	}, r)
}

// mayAskAuthority reports whether a user may publish on an executor's subject for authority checks.
// An external server can accept an executor that the log does not list.
func (rs *requestServer) mayAskAuthority(user endpoint.Caller, subject string) bool {
	tenant, operation, _ := wire.AskedOf(subject)
	u, known := rs.ledger.State().User(events.ActorOf(user.Tenant, user.Principal))
	return user.Tenant == tenant && (!known || slices.Contains(u.Operations, string(operation)) || slices.Contains(u.Operations, natsserver.AllOperations))
}

// serveAuthority handles a request in which an executor checks whether the effect that it is
// running is still authorized.
func (rs *requestServer) serveAuthority(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	tenant, operation, ok := wire.AskedOf(r.Subject)
	if !ok {
		return nil, wire.NoSuchEffect()
	}
	asked, refusal := wire.Decode[wire.AuthorityRequest](r.Body)
	if refusal != nil {
		return nil, refusal
	}
	// Other readers of the log can be an entry ahead of the writer. For example, a standby can read
	// its claim, and send the effect, before the writer has received the acknowledgment.
	state, err := rs.currentState(ctx)
	if err != nil {
		return nil, wire.NewError(wire.LedgerUnavailable, "this node cannot check the claim because it cannot read the latest log "+
			"entries; retry the request")
	}
	at, _ := rs.ledger.Now()
	return state.Authority(tenant, operation, asked, at)
}

// withTracing is middleware that runs each command in a span that belongs to the caller's trace.
// Because the log records each effect's trace context, all later spans for the effect join the same
// trace, no matter when or on which node they are created.
func (rs *requestServer) withTracing(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		ctx, span := rs.tracer.Start(tracecontext.Extract(ctx, r.Header), string(r.Verb), trace.WithSpanKind(trace.SpanKindServer))
		defer span.End()
		reply, refusal := next(ctx, r)
		if span.IsRecording() {
			annotateSpan(span, reply, refusal)
		}
		return reply, refusal
	}
}

// annotateSpan records the outcome of a request on its span.
func annotateSpan(span trace.Span, reply any, refusal *wire.Error) {
	e, _ := reply.(*wire.Effect)
	if refusal != nil {
		e = refusal.Effect
		span.SetAttributes(attribute.String("error.type", string(refusal.Code)))
		if refusal.Code.Status() >= 500 && refusal.Code != wire.Paused {
			span.SetStatus(codes.Error, string(refusal.Code))
		}
	}
	if e != nil {
		span.SetAttributes(ledger.AttributeEffect.String(string(e.EffectID)), ledger.AttributeOperation.String(string(e.Operation)))
	}
}
