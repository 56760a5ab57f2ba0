package embedded

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// tokenCheckInterval is how often the tokens of waiting requests are checked.
const tokenCheckInterval = 100 * time.Millisecond

// apiNode adapts a [Node] to the HTTP API.
type apiNode struct{ node *Node }

// lookupTokenUser returns the user who owns a token, according to this node's newest state.
func (a apiNode) lookupTokenUser(token events.Digest) (events.User, *wire.Error) {
	return a.node.newestState().Bearer(token, a.node.ledger.Instant())
}

// Authenticate returns nil if the token is valid, and an error otherwise.
func (a apiNode) Authenticate(ctx context.Context, token events.Digest) *wire.Error {
	_, refusal := a.lookupTokenUser(token)
	// Another node may have just issued the token, so catch up with the log and check again.
	if refusal != nil && a.node.connections.IsShared() {
		refusal = a.catchUp(ctx)
		if refusal == nil {
			_, refusal = a.lookupTokenUser(token)
		}
	}
	if refusal != nil {
		a.node.monitor.Refused(refusal.Code)
	}
	return refusal
}

// catchUp waits until this node has read the whole log. It returns an error if the log is
// unavailable, because the node then has no way of knowing whether another node has revoked a
// token.
func (a apiNode) catchUp(ctx context.Context) *wire.Error {
	n := a.node
	if !n.connections.IsShared() || n.ledger.Distrusted() != "" {
		return nil
	}
	last, err := n.store.lastSeq(catchUpTimeout)
	if err == nil && n.newestState().Seq() < last {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		err = n.store.projection.AwaitPosition(ctx, events.Position{Seq: last})
	}
	if err != nil {
		return wire.NewError(wire.LedgerUnavailable, "this node cannot check the token because it cannot read the latest log "+
			"entries; retry the request")
	}
	return nil
}

// Serve serves a request on behalf of the token's owner. A standby serves reads itself and forwards
// all other requests to the leader.
func (a apiNode) Serve(ctx context.Context, token events.Digest, r endpoint.Request) (any, *wire.Error) {
	n := a.node
	if n.handlers.reads[r.Verb] != nil {
		if refusal := a.catchUp(ctx); refusal != nil {
			return nil, refusal
		}
		return a.serveAsTokenUser(ctx, token, r, n.requests.serveLocalContext)
	}
	// A command keeps running even if the client disconnects, just as it does over NATS.
	ctx = context.WithoutCancel(ctx)
	if a.isStandby() {
		return a.serveAsTokenUser(ctx, token, r, func(ctx context.Context, r endpoint.Request) (any, *wire.Error) { return a.forward(ctx, token, r) })
	}
	return a.serveAsTokenUser(ctx, token, r, n.requests.serveLocalContext)
}

func (a apiNode) isStandby() bool {
	return !a.node.ledger.HasWriter() && a.node.ledger.Distrusted() == ""
}

// serveAsTokenUser calls a handler with the token's user as the caller. If the token becomes
// invalid before the handler returns, serveAsTokenUser cancels the handler and withholds the reply.
func (a apiNode) serveAsTokenUser(ctx context.Context, token events.Digest, r endpoint.Request, serve endpoint.Serve) (any, *wire.Error) {
	user, refusal := a.lookupTokenUser(token)
	if refusal != nil {
		return nil, refusal
	}
	r.Tenant, r.Principal, r.Subject = user.Tenant, user.Principal, wire.APISubject(user.Tenant, user.Principal, r.Verb)
	r.TokenID = events.TokenID(token)
	a.node.monitor.Credentials.RecordUse(r.TokenID, a.node.ledger.Instant())
	a.node.queue.refusals.producers.TokenUsed(user, r.TokenID)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer a.node.tokens.add(token, cancel, a.isTokenValid)()
	reply, refusal := serve(ctx, r)
	_, invalid := a.lookupTokenUser(token)
	switch {
	case invalid == nil:
		return reply, refusal
	case a.node.handlers.reads[r.Verb] != nil:
		return nil, invalid
	}
	return nil, wire.NewError(wire.TokenInvalidated, "the token expired or was revoked while the request was in progress; "+
		"the request may have taken effect, so send the same request again with a valid token")
}

func (a apiNode) isTokenValid(token events.Digest) bool {
	_, invalid := a.lookupTokenUser(token)
	return invalid == nil
}
