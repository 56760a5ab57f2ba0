package embedded

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// forwardTimeout allows for the slowest command, a reconciliation attempt. catchUpTimeout is how
// long the standby then waits until its projection shows the result.
const (
	forwardTimeout = 45 * time.Second
	catchUpTimeout = 5 * time.Second
)

// forward sends the request of a console user to the leader. It returns once this node's projection
// shows the result.
func (s seen) forward(r endpoint.Request) (any, *wire.Error) {
	n := s.node
	user, known := s.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known {
		return nil, wire.NotInTable()
	}
	ctx, cancel := context.WithTimeout(context.Background(), forwardTimeout)
	defer cancel()
	m, err := n.connections.ledger.RequestWithContext(ctx, wire.NodeSubject(n.dir.home.LedgerID(), wire.NodeAsk), events.CanonicalOf(wire.AskRequest{V: events.Format,
		LedgerID: n.dir.home.LedgerID(), Tenant: r.Tenant, Principal: r.Principal, UserID: user.Identity(), Verb: r.Verb, Body: r.Body}))
	var reply wire.AskReply
	if err == nil {
		err = json.Unmarshal(m.Data, &reply)
	}
	if err != nil {
		return nil, unserved(err)
	}
	if reply.Refusal != nil {
		return nil, reply.Refusal
	}
	ctx, cancel = context.WithTimeout(context.Background(), catchUpTimeout)
	defer cancel()
	_ = s.Await(ctx, reply.Seq) // else the page shows it a moment later
	return reply.Reply, nil
}

// unserved says what is known of a request that the leader has not answered. Only what has left
// this node may have been done: its connection keeps nothing to send it later.
func unserved(err error) *wire.Error {
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return leadership.StandbyError()
	case errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrConnectionDraining):
		return wire.NewError(wire.LedgerUnavailable, "this node is a standby, and has no connection to the NATS server now: nothing was done; ask again once it has")
	case errors.Is(err, nats.ErrMaxPayload):
		return wire.NewError(wire.RecordTooLarge, "nothing was done: the request is larger than a message may be")
	}
	return wire.NewError(wire.CommitUnknown, "this node is a standby, and the one that leads has not answered: it may have been done; see how it stands before you ask again")
}

// serveStandbys serves what people ask on the consoles of standbys, while this node leads.
func (n *Node) serveStandbys(ctx context.Context) {
	id := n.dir.home.LedgerID()
	sub, err := n.connections.ledger.Subscribe(wire.NodeSubject(id, wire.NodeAsk), func(m *nats.Msg) {
		if r, refusal := wire.Decode[wire.AskRequest](m.Data); refusal == nil && r.LedgerID == id && strings.HasPrefix(m.Reply, wire.InboxPrefix) {
			go n.serveStandby(m, r)
		}
	})
	if err != nil {
		n.logger.Warn("nobody can decide on the console of a standby", "error", err)
		return
	}
	<-ctx.Done()
	_ = sub.Unsubscribe() // of a connection that is closed: it is gone
}

// serveStandby serves one request, in the steps of those that come by themselves.
func (n *Node) serveStandby(m *nats.Msg, r wire.AskRequest) {
	var reply wire.AskReply
	var answer any
	if user, known := n.ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Identity() != r.UserID {
		reply.Refusal = wire.NotInTable()
	} else {
		answer, reply.Refusal = n.requests.ask(endpoint.Request{Caller: endpoint.Caller{Tenant: r.Tenant, Principal: r.Principal}, Verb: r.Verb,
			Subject: wire.APISubject(r.Tenant, r.Principal, r.Verb), Body: r.Body})
	}
	if reply.Refusal == nil {
		reply.Reply = events.CanonicalOf(answer)
	}
	reply.Seq = n.ledger.State().Seq()
	err := m.Respond(events.CanonicalOf(reply))
	if errors.Is(err, nats.ErrMaxPayload) {
		err = m.Respond(events.CanonicalOf(wire.AskReply{Refusal: wire.NewError(wire.RecordTooLarge, "the reply is larger than a message may be: open the console of the node that leads")}))
	}
	if err != nil {
		n.logger.Warn("a standby does not hear what was done for somebody at its console", "verb", r.Verb, "error", err)
	}
}
