// Package api carries a request from a user to its handler. Requests arrive on NATS, over HTTP or from
// the console, and all pass the same middleware: the limits of the user, the checks of a node that is
// starting or stopping, tracing, and the recording of denials.
//
//	NATS ──────────────────────────┐
//	HTTP (http.go) ─── token ──────┼─▶ middleware (requests.go) ─▶ [Handlers]
//	console (console.go) ─ session ┘
//
// A standby serves reads itself. It forwards the commands of HTTP clients and of the console to the
// leader. Commands on NATS reach the leader directly. Package embedded supplies the handlers.
package api

import (
	"context"
	"encoding/json/v2"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queue"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// Config has the parts of a node that serve its requests.
type Config struct {
	Self        events.Incarnation
	Dir         *site.Directory
	Connections *site.Connections
	Ledger      *leadership.Authority
	Store       *store.Store
	Queries     *projector.Queries
	Queue       *queue.Queue
	Rules       *rulesync.Syncer
	Monitor     *monitor.Monitor
	Tracer      trace.Tracer

	HasStoppedWork func() bool // reports whether the node is stopping, and accepts no new work
	AwaitsBackup   func() bool // reports whether sends wait for a new generation of the backup
	ConsoleHealth  func(aggregate.Caller) console.Health
}

// Handlers contains the handler for each verb, grouped by the middleware that the handler requires.
type Handlers struct {
	Reads    map[wire.Verb]endpoint.Serve // served by any node, at any time
	Proofs   map[wire.Verb]endpoint.Serve // served by the leader, without writing to the log
	Commands map[wire.Verb]endpoint.Serve // decided by the leader
	Upgrade  endpoint.Serve
}

// An API serves the requests of a node's users.
type API struct {
	Config
	handlers     Handlers
	requests     *requestServer
	tokens       tokenWatch
	formerTokens *formerTokens
}

// New returns an API that has no handlers yet.
func New(c Config) *API {
	a := &API{Config: c, formerTokens: newFormerTokens()}
	// Commands normally wait for a takeover to finish. A node that has just stepped down is not
	// about to take over, so it refuses commands immediately instead.
	taken := func() bool { return c.Ledger.HasTakenOver() || !c.Ledger.HasWriter() }
	a.requests = &requestServer{ledger: c.Ledger, hasTakenOver: taken, currentState: c.Store.CurrentState, tracer: c.Tracer,
		hasStoppedWork: c.HasStoppedWork, isStillLeader: a.isStillLeader, awaitsBackup: c.AwaitsBackup,
		denials: c.Queue.Denials.Noting, dropped: a.denyUnanswerable, replied: a.recordReply, log: c.Dir.Options.Logger}
	return a
}

// Handle sets the handlers. Call it once, before [API.Listen].
func (a *API) Handle(h Handlers) { a.handlers = h }

// IsRead reports whether every node serves a verb itself.
func (a *API) IsRead(verb wire.Verb) bool { return a.handlers.Reads[verb] != nil }

// isStandby reports whether this node forwards commands to the leader.
func (a *API) isStandby() bool { return !a.Ledger.HasWriter() && a.Ledger.Distrusted() == "" }

// Listen starts serving requests on NATS, and returns once the server has registered the subscriptions.
// If `shared` is not nil, every node receives every request, and `shared` selects the node that replies.
func (a *API) Listen(ctx context.Context, shared endpoint.Shared) error {
	return a.requests.serve(ctx, a.Connections.Replies, a.handlers, shared)
}

// Stop refuses new requests, cancels long polls, and blocks until every pending request has been
// answered.
func (a *API) Stop() error {
	stopped := make(chan error, 1)
	go func() { stopped <- a.requests.service.Stop() }()
	a.requests.cancelWaits()
	return <-stopped
}

// recordReply records a reply in the metrics and the warnings.
func (a *API) recordReply(ctx context.Context, r endpoint.Request, refusal *wire.Error) {
	m := a.Monitor
	if refusal != nil {
		m.Refused(refusal.Code)
	}
	switch {
	case refusal != nil && refusal.Code == wire.CapacityExhausted:
		var request struct {
			Operation events.OperationName `json:"operation"`
		}
		// The error is ignored, because not every request specifies an operation.
		_ = json.Unmarshal(r.Body, &request)
		m.Refusals.Full(request.Operation, refusal)
	case ctx.Err() == nil:
		// Skip the reply if ctx is canceled, because then the caller has given up or the node
		// is stopping.
		m.Refusals.Replied(r.Verb, refusal)
	}
	a.Queue.ObserveReply(r, refusal)
}

// denyUnanswerable records a command that was dropped because it has no usable reply subject. Its
// sender gets no error, so the denial is the only sign that the work was not done.
func (a *API) denyUnanswerable(r endpoint.Request) {
	isCommand := a.handlers.Commands[r.Verb] != nil || r.Verb == wire.LedgerUpgrade || r.Verb == wire.ArchiveRun
	// Every node receives the message, and the roster identifies a request by its reply subject.
	isResponsible := !a.Connections.IsShared() || a.Ledger.IsLeader() && a.Ledger.Distrusted() == ""
	if !isCommand || !isResponsible {
		return
	}
	message := "the message has no reply subject in the inbox " + wire.Inbox(r.Tenant, r.Principal) + ", so it was ignored; " +
		"send it as a NATS request with that inbox prefix"
	if r.Verb == wire.EffectSubmit {
		message += ", or queue it on " + wire.RequestsSubject(r.Tenant, r.Principal)
	}
	a.Queue.Denials.Note(r, wire.NewError(wire.InvalidRequest, message))
}
