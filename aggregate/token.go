package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// MaxTokens is the maximum number of unexpired bearer tokens that a user may have.
const MaxTokens = 100

// AddToken registers a bearer token for the user whose identity is UserID. It is a no-op if the
// token is already registered.
type AddToken struct {
	Token       events.Token
	UserID      string
	Attribution events.Attribution
}

// RemoveToken revokes a bearer token. It is a no-op if the user does not have the token.
type RemoveToken struct {
	User        events.Actor
	ID          string
	Attribution events.Attribution
}

// Token returns the token with the given ID and reports whether it exists. The returned token may
// have expired.
func (s *State) Token(id string) (events.Token, bool) {
	t, ok := s.rules.tokens[id]
	return t, ok
}

// Tokens returns the tokens of all users, sorted by user and then by ID.
func (s *State) Tokens() []events.Token {
	return slices.SortedFunc(maps.Values(s.rules.tokens), func(a, b events.Token) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID))
	})
}

// Bearer returns the user who owns the token with the given digest, if the token is valid at the
// given time.
func (s *State) Bearer(sha256 events.Digest, at events.Instant) (events.User, *wire.Error) {
	t, known := s.rules.tokens[events.TokenID(sha256)]
	u := s.rules.users[t.User]
	switch {
	case !known || t.SHA256 != sha256:
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token is unknown or was revoked")
	case t.Expired(s.wallNow(at)):
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token expired at "+t.ExpiresAt.String())
	case u.Expired(s.wallNow(at)):
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token belongs to a user whose access expired at "+u.ExpiresAt.String())
	}
	return u, nil
}

// TokensUnsupported returns the error for using bearer tokens with a log older than format 3.
func TokensUnsupported() *wire.Error {
	return wire.NewError(wire.Unsupported, "tokens require log format 3; once every node is running this version, run "+
		"effectd ledger upgrade")
}

func (c AddToken) decide(t *draft) *wire.Error {
	if t.s.Format() < 3 {
		return TokensUnsupported()
	}
	u, known := t.s.User(c.Token.User)
	existing, taken := t.s.Token(c.Token.ID)
	switch {
	case !known || u.Identity() != c.UserID:
		return wire.FieldError(wire.InvalidRequest, "user", "user "+string(c.Token.User)+" is not in the ledger's user list, or is listed with a different key; to load the current user list, run effectd policy apply")
	case !events.ValidDigest(string(c.Token.SHA256)) || c.Token.ID != events.TokenID(c.Token.SHA256):
		return wire.FieldError(wire.InvalidRequest, "token", "the token ID must be a prefix of the token's SHA-256 digest")
	case taken && existing == c.Token:
		t.d.Repeat = true
		return nil
	case taken:
		return wire.FieldError(wire.InvalidRequest, "token", "another token already has this ID; create a new token")
	case c.Token.Expired(t.s.wallNow(t.in.At)):
		return wire.FieldError(wire.InvalidRequest, "expires_at", "the token's expiry time is in the past; choose a later time")
	case u.Expired(t.in.At):
		return wire.UserExpired(t.s.head.Clock.WallTime(u.ExpiresAt))
	}
	count := 0
	for _, other := range t.s.rules.tokens {
		if other.User == c.Token.User && !other.Expired(t.s.wallNow(t.in.At)) {
			count++
		}
	}
	if count >= MaxTokens {
		return wire.FieldError(wire.InvalidRequest, "user", fmt.Sprintf("the user already has %d tokens; revoke one with effectd user remove-token", MaxTokens))
	}
	t.emit(systemSubject, events.TokenAdded{Attribution: t.loggable(c.Attribution), Token: c.Token})
	return nil
}

func (c RemoveToken) decide(t *draft) *wire.Error {
	if token, known := t.s.Token(c.ID); !known || token.User != c.User {
		t.d.Repeat = true
		return nil
	}
	t.emit(systemSubject, events.TokenRemoved{Attribution: t.loggable(c.Attribution), ID: c.ID, User: c.User})
	return nil
}

// applyTokenRemoved also remembers the token since log format 7, because an expired one disappears too.
func (s *State) applyTokenRemoved(d events.TokenRemoved) {
	n := s.rules.withoutTokens(func(t events.Token) bool { return t.ID == d.ID })
	if i, isKnown := slices.BinarySearch(n.removedTokens, d.ID); s.Format() >= 7 && !isKnown {
		n.removedTokens = slices.Insert(slices.Clone(n.removedTokens), i, d.ID)
	}
	if s.Format() >= 7 {
		s.head.Retractions++
	}
	s.setRules(n)
}

// isTokenRemoved reports whether e was requested with a bearer token that has been removed. For an effect from
// before log format 7, every missing token counts.
func (s *State) isTokenRemoved(e *Effect) bool {
	id := e.Prepared.Context.Auth.TokenID
	if _, exists := s.Token(id); id == "" || exists || s.Format() < 7 {
		return false
	}
	return s.HasRemovedToken(id) || e.PreparedIn.Less(s.head.Format7From)
}

// HasRemovedToken reports whether the token with the given ID was revoked in log format 7 or later.
func (s *State) HasRemovedToken(id string) bool {
	_, isRemoved := slices.BinarySearch(s.rules.removedTokens, id)
	return isRemoved
}

// withToken returns a copy of the rules that includes the new token. Any expired tokens that belong
// to the same user are removed.
func (r *rules) withToken(added events.Token, at events.Instant) *rules {
	if _, known := r.users[added.User]; !known {
		return r
	}
	n := r.withoutTokens(func(t events.Token) bool { return t.User == added.User && t.Expired(at) })
	n.tokens[added.ID] = added
	return n
}

// withoutTokens returns a copy of the rules that omits the tokens for which `match` returns true.
func (r *rules) withoutTokens(match func(events.Token) bool) *rules {
	n := *r
	n.tokens = make(map[string]events.Token, len(r.tokens))
	for id, t := range r.tokens {
		if !match(t) {
			n.tokens[id] = t
		}
	}
	return &n
}

// withoutOrphanedTokens returns a copy of the rules that omits the tokens of former users. A
// user counts as former if, compared with the `before` rules, their name has been removed or
// reassigned to someone else.
func (r *rules) withoutOrphanedTokens(before *rules) *rules {
	return r.withoutTokens(func(t events.Token) bool { return r.users[t.User].Identity() != before.users[t.User].Identity() })
}
