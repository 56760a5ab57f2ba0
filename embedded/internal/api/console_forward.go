package api

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// forwardTimeout is how long a standby waits for the leader to reply to a forwarded request. It
// must be long enough for the slowest command, which is a reconciliation attempt. catchUpTimeout is
// how long the standby then waits for its own projection to reflect the result.
const (
	forwardTimeout = 45 * time.Second
	catchUpTimeout = 5 * time.Second
)

// forward sends a console user's request to the leader. It blocks until this node's projection
// reflects the result.
func (cn consoleNode) forward(r endpoint.Request) (any, *wire.Error) {
	user, known := cn.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known {
		return nil, wire.NotInTable()
	}
	ctx, cancel := context.WithTimeout(context.Background(), forwardTimeout)
	defer cancel()
	m, err := cn.Connections.Ledger.RequestWithContext(ctx, wire.NodeSubject(cn.Dir.Home.LedgerID(), wire.NodeAsk), events.CanonicalOf(wire.AskRequest{V: events.Format,
		LedgerID: cn.Dir.Home.LedgerID(), Tenant: r.Tenant, Principal: r.Principal, UserID: user.Identity(), Verb: r.Verb, Body: r.Body}))
	var reply wire.AskReply
	if err == nil {
		err = json.Unmarshal(m.Data, &reply)
	}
	if err != nil {
		return nil, translateForwardError(err, cn.Connections.Ledger.MaxPayload())
	}
	if reply.Refusal != nil {
		return nil, reply.Refusal
	}
	ctx, cancel = context.WithTimeout(context.Background(), catchUpTimeout)
	defer cancel()
	// The error can be ignored: if the wait times out, the console page shows the result the next
	// time it refreshes.
	_ = cn.Await(ctx, reply.Seq)
	return reply.Reply, nil
}

// translateForwardError converts err, the error from forwarding a request to the leader, into a
// refusal. If the request could not be sent, it is known to have had no effect, because the
// connection does not buffer messages for later delivery.
func translateForwardError(err error, maxPayload int64) *wire.Error {
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return leadership.StandbyError()
	case errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrConnectionDraining):
		return wire.NewError(wire.LedgerUnavailable, "nothing was done, because this node is a standby and is "+
			"disconnected from the NATS server; retry after the node has reconnected")
	case errors.Is(err, nats.ErrMaxPayload):
		return wire.NewError(wire.RecordTooLarge, fmt.Sprintf("nothing was done, because the request exceeds the limit of %d bytes", maxPayload))
	}
	return wire.NewError(wire.CommitUnknown, "this node is a standby and the leader has not replied; the request may have "+
		"taken effect, so check the current status before you retry")
}

// ServeForwardedConsole serves the console requests that standbys forward to the leader. It runs only while
// this node is the leader.
func (a *API) ServeForwardedConsole(ctx context.Context) {
	id := a.Dir.Home.LedgerID()
	sub, err := a.Connections.Ledger.Subscribe(wire.NodeSubject(id, wire.NodeAsk), func(m *nats.Msg) {
		if r, refusal := wire.Decode[wire.AskRequest](m.Data); refusal == nil && r.LedgerID == id && strings.HasPrefix(m.Reply, wire.InboxPrefix) {
			go a.serveConsoleRequest(m, r)
		}
	})
	if err != nil {
		a.Dir.Options.Logger.Warn("cannot serve console requests forwarded by standbys", "error", err)
		return
	}
	<-ctx.Done()
	_ = sub.Unsubscribe() // Unsubscribe fails only if the connection is closed.
}

// serveConsoleRequest serves one forwarded request, with the same middleware as a direct request.
func (a *API) serveConsoleRequest(m *nats.Msg, r wire.AskRequest) {
	var reply wire.AskReply
	var answer any
	if user, known := a.Ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Identity() != r.UserID {
		reply.Refusal = wire.NotInTable()
	} else {
		answer, reply.Refusal = a.requests.serveLocal(context.Background(), endpoint.Request{Caller: endpoint.Caller{Tenant: r.Tenant, Principal: r.Principal}, Verb: r.Verb,
			Subject: wire.APISubject(r.Tenant, r.Principal, r.Verb), Body: r.Body})
	}
	if reply.Refusal == nil {
		reply.Reply = events.CanonicalOf(answer)
	}
	reply.Seq = a.Ledger.State().Seq()
	err := m.Respond(events.CanonicalOf(reply))
	if errors.Is(err, nats.ErrMaxPayload) {
		err = m.Respond(events.CanonicalOf(wire.AskReply{Refusal: wire.NewError(wire.RecordTooLarge, "the reply is too large to be forwarded to this standby; "+
			"use the console on the leader instead")}))
	}
	if err != nil {
		a.Dir.Options.Logger.Warn("cannot reply to a console request forwarded by a standby", "verb", r.Verb, "error", err)
	}
}
