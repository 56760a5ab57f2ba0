package endpoint

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/workers"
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
	ctx     context.Context
	conn    *nats.Conn
	log     *slog.Logger
	micro   micro.Service
	errors  sync.Map      // refusal counts (*atomic.Int64), keyed by endpoint name
	shared  Shared        // if nil, this service replies to every request that it receives
	dropped func(Request) // may be nil

	listening []*nats.Subscription // subscriptions that [Service.Listen] created

	limit   int
	workers workers.Workers
	running sync.WaitGroup
	mu      sync.Mutex // guards the fields below, and keeps running.Add from racing with Stop
	count   int
	stopped bool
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
	s := &Service{ctx: ctx, conn: conn, log: log, limit: MaxInFlight}
	var err error
	s.micro, err = micro.AddService(conn, micro.Config{
		Name: wire.ServiceName, Version: version, Description: "A gateway for actions that cannot be undone",
		QueueGroup: wire.ServiceName, StatsHandler: s.stats,
	})
	if err != nil {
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

// Add registers the handler for a verb. The handler serves requests from all principals.
func (s *Service) Add(verb wire.Verb, serve Serve) error {
	name := strings.ReplaceAll(string(verb), ".", "-")
	s.errors.Store(name, new(atomic.Int64))
	opts := []micro.EndpointOpt{micro.WithEndpointSubject(wire.APIPattern(verb))}
	if s.shared != nil {
		opts = append(opts, micro.WithEndpointQueueGroupDisabled())
	}
	err := s.micro.AddEndpoint(name, micro.HandlerFunc(func(r micro.Request) {
		s.accept(name, serve, r.Reply(), Request{Verb: verb, Subject: r.Subject(), Body: r.Data(), Header: nats.Header(r.Headers())})
	}), opts...)
	if err != nil {
		return fmt.Errorf("serve %s: %w", verb, err)
	}
	return nil
}

// Listen registers a read-only handler for subjects that are not part of the API. It uses a plain
// subscription rather than a micro endpoint, so that the API verbs keep working even if the NATS
// server does not allow subscribing to these subjects.
func (s *Service) Listen(name wire.Verb, subjects string, serve Serve) error {
	s.errors.Store(string(name), new(atomic.Int64))
	sub, err := s.conn.Subscribe(subjects, func(m *nats.Msg) {
		s.accept(string(name), serve, m.Reply, Request{Verb: name, Subject: m.Subject, Body: m.Data, Header: m.Header})
	})
	if err != nil {
		return fmt.Errorf("serve %s: %w", name, err)
	}
	s.listening = append(s.listening, sub)
	return nil
}

// accept starts handling a request. It must not block, because it is called sequentially for all
// requests with the same verb.
func (s *Service) accept(name string, serve Serve, reply string, r Request) {
	var named bool
	r.Tenant, r.Principal, named = wire.CallerOf(r.Subject)
	// Send replies only to inbox subjects (invariant N2).
	if !strings.HasPrefix(reply, wire.InboxPrefix) && !strings.HasPrefix(reply, wire.CrossAccountPrefix) {
		s.log.Warn("dropping a request because its reply subject is not an inbox", "verb", r.Verb, "subject", r.Subject)
		if named && s.dropped != nil {
			s.dropped(r)
		}
		return
	}
	a := responder{service: s, name: name, to: reply}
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
	s.mu.Unlock()
	err := s.micro.Stop()
	for _, sub := range s.listening {
		_ = sub.Unsubscribe() // fails only if the connection is already closed
	}
	s.running.Wait()
	s.workers.Close()
	if err != nil {
		return fmt.Errorf("stop service: %w", err)
	}
	return nil
}

// stats returns the custom statistics that `nats micro stats` displays. The micro package cannot
// count refusals itself, because requests are processed asynchronously, after the micro handler has
// returned.
func (s *Service) stats(e *micro.Endpoint) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, _ := s.errors.LoadOrStore(e.Name, new(atomic.Int64))
	return map[string]int64{"refused": n.(*atomic.Int64).Load(), "service_in_flight": int64(s.count)}
}
