package api

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// These limit the work that a stranger can cause with invented tokens.
const (
	tokenSearchesPerSecond = 100
	tokenSearchTimeout     = 5 * time.Second
)

// formerTokens has the tokens that only the log knows, such as those of a removed user.
type formerTokens struct {
	searches *rate.Limiter
	users    sync.Map // from the digest of each token that a search has found to its user
}

func newFormerTokens() *formerTokens {
	return &formerTokens{searches: rate.NewLimiter(tokenSearchesPerSecond, 10*tokenSearchesPerSecond)}
}

// NoteRefusal records a denial if the ledger has issued the token. A stranger can therefore neither store
// anything, nor cast suspicion on a user.
func (a httpNode) NoteRefusal(ctx context.Context, token events.Digest, r endpoint.Request, refusal *wire.Error) {
	if !a.wasIssued(ctx, token, events.ActorOf(r.Tenant, r.Principal)) {
		return
	}
	r.TokenID = events.TokenID(token)
	a.Queue.Denials.Note(r, refusal)
	if refusal.Code == wire.Unauthenticated {
		a.Queue.NoteRefusedProducer(attention.RefusalCause{Tenant: r.Tenant, Principal: r.Principal, Code: refusal.Code, TokenID: r.TokenID})
	}
}

// wasIssued reports whether a token is known to have been issued to the user whom it names.
func (a httpNode) wasIssued(ctx context.Context, token events.Digest, named events.Actor) bool {
	state, id, former := a.Store.NewestState(), events.TokenID(token), a.formerTokens
	if t, exists := state.Token(id); exists {
		return t.SHA256 == token && t.User == named
	}
	if state.HasRemovedToken(id) { // the digest covers the name
		return true
	}
	if user, isKnown := former.users.Load(token); isKnown {
		return user == named
	}
	if !former.searches.Allow() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tokenSearchTimeout)
	defer cancel()
	user, _ := a.Queries.Lookup(ctx).TokenUser(token) // the refusal is still counted in the metrics
	if user != "" {
		former.users.Store(token, user)
	}
	return user == named
}
