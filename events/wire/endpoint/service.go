package endpoint

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/internal/jsreply"
	"github.com/effectd/effectd/events/wire"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
)

// MaxInFlight is the maximum number of requests that a [Service] handles concurrently.
const MaxInFlight = 8192

// Caller is the sender of a request, as authorized by the NATS server.
type Caller struct {
	Tenant    events.Tenant
	Principal events.Principal
}

// A Request is a single API request for a verb. Its Body has not been validated yet.
type Request struct {
	Caller
	Verb    wire.Verb
	Subject string
	Body    []byte
	Header  nats.Header
	// TokenID identifies the bearer token that authenticated the caller. It is empty if the NATS
	// server did, and is never taken from a message.
	TokenID string
}

type tokenKey struct{}

// TokenID returns [Request.TokenID] in a handler that was adapted with [Decoded].
func TokenID(ctx context.Context) string {
	id, _ := ctx.Value(tokenKey{}).(string)
	return id
}

type processKey struct{}

// Process returns the process that a request states in [wire.HeaderProcess], in a handler that was adapted
// with [Decoded]. It returns nil if there is none.
func Process(ctx context.Context) *events.Process {
	stated, _ := ctx.Value(processKey{}).(string)
	return events.ParseProcess(stated)
}

// Serve handles a request, and returns either a value to encode as JSON or a refusal. It may block.
// ctx is the context that was passed to [New].
type Serve func(ctx context.Context, r Request) (any, *wire.Error)

// Decoded adapts a typed handler to [Serve]. It strictly decodes the body as a Q, and converts the
// caller to a C.
func Decoded[C ~struct {
	Tenant    events.Tenant
	Principal events.Principal
}, Q any](serve func(context.Context, C, Q) (any, *wire.Error)) Serve {
	return func(ctx context.Context, r Request) (any, *wire.Error) {
		request, refusal := wire.Decode[Q](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		if r.TokenID != "" {
			ctx = context.WithValue(ctx, tokenKey{}, r.TokenID)
		}
		if stated := r.Header.Get(wire.HeaderProcess); stated != "" {
			ctx = context.WithValue(ctx, processKey{}, stated)
		}
		return serve(ctx, C(r.Caller), request)
	}
}

// A Service is the NATS micro service that serves the API on one connection.
type Service struct {
	ctx      context.Context
	conn     *nats.Conn
	log      *slog.Logger
	identity micro.ServiceIdentity
	started  time.Time
	shared   Shared        // if nil, this service replies to every request that it receives
	dropped  func(Request) // may be nil
	// mayPublish, which may be nil, identifies the possible senders on a subject without a caller.
	mayPublish func(user Caller, subject string) bool

	limit         int
	workers       workers.Workers
	running       sync.WaitGroup
	mu            sync.Mutex // guards the fields below, and keeps running.Add from racing with Stop
	count         int
	stopped       bool
	subscriptions []*nats.Subscription
	listed        []listedEndpoint
}

// Shared decides which service replies when several services receive the same request.
type Shared interface {
	// Hear is called for each incoming request, and must not block. If this service is the one that
	// should reply, Hear arranges for act to be called at most once, either immediately or later.
	// The argument to act is a refusal to send, or nil if the request should be served.
	Hear(reply string, verb wire.Verb, act func(*wire.Error))
	// Answered is called after every reply.
	Answered(reply string)
}

// New registers the service on a connection, which the caller continues to own. The version must be
// a semantic version. No requests are served until [Service.Add] is called.
func New(ctx context.Context, conn *nats.Conn, version string, log *slog.Logger) (*Service, error) {
	s := &Service{ctx: ctx, conn: conn, log: log, limit: MaxInFlight, started: now().UTC(),
		identity: micro.ServiceIdentity{Name: wire.ServiceName, ID: rand.Text(), Version: version, Metadata: map[string]string{}}}
	if err := s.serveDiscovery(); err != nil {
		_ = s.Stop() // the first error is the cause
		return nil, fmt.Errorf("register service %s: %w", wire.ServiceName, err)
	}
	return s, nil
}

// Share makes the service subscribe without a queue group, so that it receives every request. The
// service then replies only to the requests that the given [Shared] assigns to it. Share must be
// called before [Service.Add].
func (s *Service) Share(with Shared) { s.shared = with }

// OnDrop makes the service call f for each request of a valid caller that it drops because it cannot
// reply (invariant N2). f must not block. OnDrop must be called before [Service.Add].
func (s *Service) OnDrop(f func(Request)) { s.dropped = f }

// RestrictReplies makes the service reply on a subject of [Service.Listen] only to the inboxes of the
// users who may publish there (invariant N2). f must not block. RestrictReplies must be called before
// [Service.Listen].
func (s *Service) RestrictReplies(f func(user Caller, subject string) bool) { s.mayPublish = f }

// Add registers the handler for a verb. The handler serves requests from all principals.
func (s *Service) Add(verb wire.Verb, serve Serve) error {
	group := wire.ServiceName
	if s.shared != nil {
		group = ""
	}
	m := &meter{stats: micro.EndpointStats{Name: strings.ReplaceAll(string(verb), ".", "-"), Subject: wire.APIPattern(verb), QueueGroup: group}}
	sub, err := s.subscribe(wire.APIPattern(verb), group, func(msg *nats.Msg) { s.accept(verb, m, serve, msg) })
	if err != nil {
		return fmt.Errorf("serve %s: %w", verb, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed = append(s.listed, listedEndpoint{m, sub})
	return nil
}

// Listen registers a read-only handler for subjects that are not part of the API. Discovery does
// not list it, and the API verbs keep working even if the NATS server does not allow subscribing to
// these subjects.
func (s *Service) Listen(name wire.Verb, subjects string, serve Serve) error {
	m := &meter{}
	if _, err := s.subscribe(subjects, "", func(msg *nats.Msg) { s.accept(name, m, serve, msg) }); err != nil {
		return fmt.Errorf("serve %s: %w", name, err)
	}
	return nil
}

// subscribe creates a subscription that lasts until [Service.Stop]. The queue group may be empty.
func (s *Service) subscribe(subject, group string, handle nats.MsgHandler) (*nats.Subscription, error) {
	sub, err := s.conn.QueueSubscribe(subject, group, handle)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscriptions = append(s.subscriptions, sub)
	return sub, nil
}

// accept starts handling a request. It must not block, because it is called sequentially for all
// requests with the same verb.
func (s *Service) accept(verb wire.Verb, m *meter, serve Serve, msg *nats.Msg) {
	r, reply := Request{Verb: verb, Subject: msg.Subject, Body: msg.Data, Header: msg.Header}, msg.Reply
	var named bool
	r.Tenant, r.Principal, named = wire.CallerOf(r.Subject)
	if !mayReplyTo(reply, func(owner Caller) bool { return s.mayBeSender(r, owner) }) {
		s.log.Warn("dropping a request because its reply subject is not in the caller's inbox", "verb", r.Verb, "subject", r.Subject)
		// Any user can direct JetStream's reply to this subject, which then proves no caller.
		if named && s.dropped != nil && !jsreply.Is(msg) {
			s.dropped(r)
		}
		return
	}
	a := responder{service: s, verb: verb, to: reply, meter: m, received: now()}
	act := func(refusal *wire.Error) {
		if !named && strings.HasPrefix(r.Subject, wire.APIPrefix) {
			refusal = wire.NewError(wire.Forbidden, "the subject does not identify a valid user")
		}
		if refusal == nil {
			refusal = s.beginRequest()
		}
		if refusal != nil {
			a.refuse(refusal)
			return
		}
		s.workers.Go(func() {
			defer s.endRequest()
			a.respond(s.callHandler(serve, r))
		})
	}
	if s.shared == nil {
		act(nil)
		return
	}
	s.shared.Hear(a.to, r.Verb, act)
}

// Ask serves a request that originates in this process. The request is subject to the same limits
// as requests that arrive over NATS.
func (s *Service) Ask(serve Serve, r Request) (any, *wire.Error) {
	if refusal := s.beginRequest(); refusal != nil {
		return nil, refusal
	}
	defer s.endRequest()
	return s.callHandler(serve, r)
}

// callHandler runs the handler. If the handler panics, callHandler returns a refusal that reports
// an internal failure rather than a problem with the request.
func (s *Service) callHandler(serve Serve, r Request) (reply any, refusal *wire.Error) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("panic while serving a request", "verb", r.Verb, "panic", fmt.Sprintf("%T", p), "stack", string(debug.Stack()))
			reply, refusal = nil, wire.NewError(wire.LedgerUnavailable, "internal error while processing the request")
		}
	}()
	return serve(s.ctx, r)
}

func (s *Service) beginRequest() *wire.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.stopped:
		return wire.NewError(wire.LedgerUnavailable, "the ledger is stopping")
	case s.count >= s.limit:
		return wire.NewError(wire.QuotaExceeded, "too many requests are in flight")
	}
	s.count++
	s.running.Add(1)
	return nil
}

func (s *Service) endRequest() {
	s.mu.Lock()
	s.count--
	s.mu.Unlock()
	s.running.Done()
}

// Stop rejects new requests and waits until all running requests have been answered. It is
// idempotent.
func (s *Service) Stop() error {
	s.mu.Lock()
	s.stopped = true
	subscriptions := s.subscriptions
	s.subscriptions = nil
	s.mu.Unlock()
	var err error
	for _, sub := range subscriptions {
		// Draining refuses the requests that have already arrived, instead of dropping them.
		if failed := sub.Drain(); !errors.Is(failed, nats.ErrConnectionClosed) {
			err = errors.Join(err, failed)
		}
	}
	s.running.Wait()
	s.workers.Close()
	if err != nil {
		return fmt.Errorf("stop service: %w", err)
	}
	return nil
}
