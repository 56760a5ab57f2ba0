package api

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/effectd/effectd/embedded/internal/httpapi"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// tokenCheckInterval is how often the tokens of waiting requests are checked.
const tokenCheckInterval = 100 * time.Millisecond

// HTTPHandler returns the handler of the HTTP API.
func (a *API) HTTPHandler() http.Handler { return httpapi.Handler(httpNode{a}) }

// httpNode serves the requests of users who present a token.
type httpNode struct{ *API }

// lookupTokenUser returns the user who owns a token, according to this node's newest state.
func (a httpNode) lookupTokenUser(token events.Digest) (events.User, *wire.Error) {
	return a.Store.NewestState().Bearer(token, a.Ledger.Instant())
}

// Authenticate returns nil if the token is valid, and an error otherwise.
func (a httpNode) Authenticate(ctx context.Context, token events.Digest) *wire.Error {
	_, refusal := a.lookupTokenUser(token)
	// Another node may have just issued the token, so catch up with the log and check again.
	if refusal != nil && a.Connections.IsShared() {
		refusal = a.catchUp(ctx)
		if refusal == nil {
			_, refusal = a.lookupTokenUser(token)
		}
	}
	if refusal != nil {
		a.Monitor.Refused(refusal.Code)
	}
	return refusal
}

// catchUp waits until this node has read the whole log. It returns an error if the log is
// unavailable, because the node then has no way of knowing whether another node has revoked a
// token.
func (a httpNode) catchUp(ctx context.Context) *wire.Error {
	if !a.Connections.IsShared() || a.Ledger.Distrusted() != "" {
		return nil
	}
	last, err := a.Store.LastSeq(catchUpTimeout)
	if err == nil && a.Store.NewestState().Seq() < last {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		err = a.Store.Projection.AwaitPosition(ctx, events.Position{Seq: last})
	}
	if err != nil {
		return wire.NewError(wire.LedgerUnavailable, "this node cannot check the token because it cannot read the latest log "+
			"entries; retry the request")
	}
	return nil
}

// Serve serves a request on behalf of the token's owner. A standby serves reads itself and forwards
// all other requests to the leader.
func (a httpNode) Serve(ctx context.Context, token events.Digest, r endpoint.Request) (any, *wire.Error) {
	if a.IsRead(r.Verb) {
		if refusal := a.catchUp(ctx); refusal != nil {
			return nil, refusal
		}
		return a.serveAsTokenUser(ctx, token, r, a.requests.serveInWallTime)
	}
	// A command keeps running even if the client disconnects, just as it does over NATS.
	ctx = context.WithoutCancel(ctx)
	if a.isStandby() {
		return a.serveAsTokenUser(ctx, token, r, func(ctx context.Context, r endpoint.Request) (any, *wire.Error) { return a.forward(ctx, token, r) })
	}
	return a.serveAsTokenUser(ctx, token, r, a.requests.serveInWallTime)
}

// serveAsTokenUser calls a handler with the token's user as the caller. If the token becomes
// invalid before the handler returns, serveAsTokenUser cancels the handler and withholds the reply.
func (a httpNode) serveAsTokenUser(ctx context.Context, token events.Digest, r endpoint.Request, serve endpoint.Serve) (any, *wire.Error) {
	user, refusal := a.lookupTokenUser(token)
	if refusal != nil {
		return nil, refusal
	}
	r.Tenant, r.Principal, r.Subject = user.Tenant, user.Principal, wire.APISubject(user.Tenant, user.Principal, r.Verb)
	r.TokenID = events.TokenID(token)
	a.Monitor.Credentials.RecordUse(r.TokenID, a.Ledger.Instant())
	a.Queue.NoteTokenUse(user, r.TokenID)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer a.tokens.add(token, cancel, a.isTokenValid)()
	reply, refusal := serve(ctx, r)
	_, invalid := a.lookupTokenUser(token)
	switch {
	case invalid == nil:
		return reply, refusal
	case a.IsRead(r.Verb):
		return nil, invalid
	}
	return nil, wire.NewError(wire.TokenInvalidated, "the token expired or was revoked while the request was in progress; "+
		"the request may have taken effect, so send the same request again with a valid token")
}

func (a httpNode) isTokenValid(token events.Digest) bool {
	_, invalid := a.lookupTokenUser(token)
	return invalid == nil
}

// A tokenWatch cancels waiting requests whose token has become invalid. One timer checks the tokens
// of all requests, so that a waiting request is never woken. The zero value is ready to use.
type tokenWatch struct {
	mu       sync.Mutex
	requests map[events.Digest]map[*context.CancelFunc]struct{}
	isArmed  bool
}

// add watches a request until the returned function is called. All calls must pass an equivalent
// isValid.
func (w *tokenWatch) add(token events.Digest, cancel context.CancelFunc, isValid func(events.Digest) bool) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.requests == nil {
		w.requests = map[events.Digest]map[*context.CancelFunc]struct{}{}
	}
	if w.requests[token] == nil {
		w.requests[token] = map[*context.CancelFunc]struct{}{}
	}
	w.requests[token][&cancel] = struct{}{}
	if !w.isArmed {
		w.isArmed = true
		time.AfterFunc(tokenCheckInterval, func() { w.check(isValid) })
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.requests[token], &cancel); len(w.requests[token]) == 0 {
			delete(w.requests, token)
		}
	}
}

func (w *tokenWatch) check(isValid func(events.Digest) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for token, requests := range w.requests {
		if isValid(token) {
			continue
		}
		for cancel := range requests {
			(*cancel)()
		}
	}
	w.isArmed = len(w.requests) > 0
	if w.isArmed {
		time.AfterFunc(tokenCheckInterval, func() { w.check(isValid) })
	}
}
