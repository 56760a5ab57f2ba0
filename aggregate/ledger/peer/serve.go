package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxInFlight is the maximum number of concurrent peer requests.
const maxInFlight = 1024

// flushTimeout limits how long an unresponsive server can delay shutdown.
const flushTimeout = time.Second

// decider is the subset of the ledger's methods that is needed to serve peer requests.
type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
}

// Serve handles peer requests until ctx is canceled or the log becomes untrusted. Before returning,
// it replies to all the requests that it has accepted.
//
// conn must be the internal connection that the ledger uses to write the log. This ensures that
// users cannot send requests to these handlers.
func Serve(ctx context.Context, conn *nats.Conn, l decider, log *slog.Logger) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := &server{ledger: l, log: log, cancel: leave, slots: make(chan struct{}, maxInFlight)}
	defer s.drain()
	// Wait until the server has processed the unsubscribes, so that later requests fail with "no
	// responders".
	defer func() { _ = conn.FlushTimeout(flushTimeout) }()
	id := l.State().Head().LedgerID
	for _, verb := range wire.NodeVerbs() {
		sub, err := conn.QueueSubscribe(wire.NodeSubject(id, verb), wire.ServiceName, func(m *nats.Msg) { s.accept(ctx, verb, m) })
		if err != nil {
			return fmt.Errorf("serve peers: %s: %w", verb, err)
		}
		defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is already closed
	}
	<-ctx.Done()
	return nil
}

// server holds the state that is shared by the request handlers of one [Serve] call.
type server struct {
	ledger decider
	log    *slog.Logger
	cancel context.CancelFunc
	slots  chan struct{} // semaphore for requests in flight
}

// drain waits for the requests in flight to finish. It does so by acquiring every semaphore slot,
// which also prevents new requests from starting.
func (s *server) drain() {
	for range maxInFlight {
		s.slots <- struct{}{}
	}
}

// accept starts handling a request. It never blocks.
func (s *server) accept(ctx context.Context, verb wire.NodeVerb, m *nats.Msg) {
	// reply only to inbox subjects (invariant R2)
	if !strings.HasPrefix(m.Reply, wire.InboxPrefix) {
		s.log.Warn("dropping a peer request whose reply subject is not an inbox", "verb", verb)
		return
	}
	select {
	case s.slots <- struct{}{}:
	default:
		s.replyWithError(m, wire.NewError(wire.LedgerUnavailable, "too many peer requests are in flight, or the node is stopping; "+
			"nothing was written"))
		return
	}
	go func() {
		defer func() { <-s.slots }()
		c, refusal := s.decodeCommand(verb, m.Data)
		if refusal != nil {
			s.replyWithError(m, refusal)
			return
		}
		// It is safe to ignore cancellation here, because the ledger always replies within a
		// bounded time.
		o, err := s.ledger.Do(context.WithoutCancel(ctx), events.SystemActor, c)
		if err != nil {
			refusal := toWireError(err)
			if refusal.Code == wire.LedgerUntrusted {
				// stop serving, so that another node that can still write gets the requests
				s.cancel()
			}
			s.replyWithError(m, refusal)
			return
		}
		head := o.State.Head()
		s.sendReply(m, &nats.Msg{Data: events.CanonicalOf(wire.DecisionReply{Claimed: o.Claimed, Repeat: o.Repeat, EffectID: o.EffectID,
			Seq: head.Seq, SHA256: head.SHA256, At: o.At, Refusal: o.Refusal})})
	}()
}

// decodeCommand strictly decodes a peer request into a command. It refuses unsupported verbs and
// requests for other ledgers (invariant R1).
func (s *server) decodeCommand(verb wire.NodeVerb, body []byte) (aggregate.Command, *wire.Error) {
	switch verb {
	case wire.NodeClaim:
		r, refusal := wire.Decode[wire.ClaimRequest](body)
		return claimFromRequest(r), s.checkLedger(r.NodeEffect, refusal)
	case wire.NodeResult:
		r, refusal := wire.Decode[wire.ResultRequest](body)
		return reportFromRequest(r), s.checkLedger(r.NodeEffect, refusal)
	case wire.NodeEnter:
		r, refusal := wire.Decode[wire.EnterRequest](body)
		return aggregate.EnterStandby{Node: r.Dispatcher.Node, Incarnation: r.Dispatcher.Incarnation, Program: r.Program},
			s.checkLedger(wire.NodeEffect{LedgerID: r.LedgerID}, refusal)
	case wire.NodeAbandon:
		r, refusal := wire.Decode[wire.AbandonRequest](body)
		return abandonCommandFromRequest(r), s.checkLedger(r.NodeEffect, refusal)
	case wire.NodeWebhook:
		r, refusal := wire.Decode[wire.WebhookRequest](body)
		return aggregate.ReportWebhook{EffectID: r.EffectID, Result: aggregate.Result(r.Result)}, s.checkLedger(wire.NodeEffect{LedgerID: r.LedgerID}, refusal)
	case wire.NodeUnapplied:
		r, refusal := wire.Decode[wire.UnappliedRequest](body)
		refusal = s.checkLedger(wire.NodeEffect{LedgerID: r.LedgerID}, refusal)
		if r.IdempotencyKey != "" {
			return aggregate.ReportKey{Operation: r.Operation,
				KeyReported: events.KeyReported{Fingerprint: r.Fingerprint, IdempotencyKey: r.IdempotencyKey, Outcome: r.Outcome}}, refusal
		}
		return aggregate.ReportUnapplied{Tenant: r.Tenant, RunID: r.RunID, CausalID: r.CausalID, Operation: r.Operation, Fingerprint: r.Fingerprint,
			IsReturn: r.IsReturn}, refusal
	case wire.NodePropose:
		r, refusal := wire.Decode[wire.ProposeRequest](body)
		refusal = s.checkLedger(wire.NodeEffect{LedgerID: r.LedgerID}, refusal)
		if refusal != nil {
			return nil, refusal
		}
		c, refusal := commandFromProposal(r)
		if register, ok := c.(aggregate.RegisterOperation); ok {
			refusal = checkNewVersion(s.ledger.State(), register.Contract)
		}
		return c, refusal
	}
	return nil, wire.NewError(wire.Unsupported, "this type of request cannot be sent from one node to another")
}

// checkNewVersion refuses an unsafe operation, because the standby that proposes it may run an earlier release.
func checkNewVersion(state *aggregate.State, c *operation.Contract) *wire.Error {
	if state.Operation(c.Name, c.Version) != nil {
		return nil
	}
	if faults := c.Refusals(state.Format()); faults != nil {
		return wire.FieldError(wire.InvalidRequest, "contract", faults.Error())
	}
	return state.CheckNewKey(c)
}

// checkLedger refuses a request that is addressed to a different ledger.
func (s *server) checkLedger(about wire.NodeEffect, refusal *wire.Error) *wire.Error {
	if refusal == nil && about.LedgerID != s.ledger.State().Head().LedgerID {
		return wire.FieldError(wire.InvalidRequest, "ledger_id", "the ID does not match this ledger's ID")
	}
	return refusal
}

func (s *server) replyWithError(m *nats.Msg, e *wire.Error) {
	s.sendReply(m, &nats.Msg{Data: events.CanonicalOf(wire.ErrorReply{Error: e}), Header: nats.Header{
		wire.HeaderErrorCode: {strconv.Itoa(e.Code.Status())},
		wire.HeaderError:     {string(e.Code)},
	}})
}

// sendReply sends a reply. If the reply is lost, the peer retries the request.
func (s *server) sendReply(m, answer *nats.Msg) {
	if err := m.RespondMsg(answer); err != nil {
		s.log.Warn("cannot send a reply to a peer", "error", err)
	}
}

func toWireError(err error) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e
	}
	return wire.NewError(wire.CommitUnknown, "the ledger could not process the request")
}
