package home

import (
	"crypto/rand"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// IssueToken generates a bearer token for u, and queues its digest for the node to add to the log.
// The token itself is not stored. If expiresAt is 0, the token never expires.
func (h *Home) IssueToken(u events.User, expiresAt events.Instant) (token string, t events.Token, err error) {
	token, c := NewToken(u, expiresAt)
	return token, c.Token, h.QueueToken(c)
}

// NewToken is like [Home.IssueToken], but leaves it to the caller to queue the change.
func NewToken(u events.User, expiresAt events.Instant) (token string, c wire.TokenChange) {
	token = wire.BearerToken(u.Tenant, u.Principal, rand.Text()+rand.Text())
	sha := events.DigestBytes([]byte(token))
	t := events.Token{ExpiresAt: expiresAt, ID: events.TokenID(sha), SHA256: sha, User: events.ActorOf(u.Tenant, u.Principal)}
	return token, wire.TokenChange{Token: t, UserID: u.Identity()}
}

// QueueToken queues a token change, which the node later records in the log. If the change revokes
// a token that is still waiting to be added, the pending addition is canceled.
func (h *Home) QueueToken(c wire.TokenChange) error {
	return h.Rebase(func(b *Basis) {
		same := func(o wire.TokenChange) bool { return o.Token.ID == c.Token.ID && o.Token.User == c.Token.User }
		if c.Remove || !slices.ContainsFunc(b.Tokens, same) {
			b.Tokens = append(slices.DeleteFunc(slices.Clone(b.Tokens), same), c)
		}
	})
}

// DequeueToken removes a token change from the queue, and reports whether the change was present.
func (h *Home) DequeueToken(c wire.TokenChange) (queued bool, err error) {
	err = h.Rebase(func(b *Basis) {
		queued = slices.Contains(b.Tokens, c)
		if queued {
			b.Tokens = slices.DeleteFunc(slices.Clone(b.Tokens), func(o wire.TokenChange) bool { return o == c })
		}
	})
	return queued, err
}
