package audit

import (
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// checkTokenAdded checks and records a new bearer token.
func (a *Audit) checkTokenAdded(t events.Token) {
	a.requireFormat3("a token")
	t.ExpiresAt = delay(t.ExpiresAt, a.rules.clockOffset)
	u, known := a.rules.users[t.User]
	a.check(ruleChanges, known && !u.Expired(a.now), RulesInvalid, "the token belongs to an unknown or expired user")
	a.check(ruleChanges, events.ValidDigest(string(t.SHA256)) && t.ID == events.TokenID(t.SHA256), RulesInvalid,
		"the token's digest is invalid, or the token ID is not a prefix of that digest")
	a.check(ruleChanges, !t.Expired(a.now), RulesInvalid, "the token has already expired")
	_, taken := a.rules.tokens[t.ID]
	a.check(ruleChanges, !taken, RulesInvalid, "another token already has this ID")
	count := 0
	for id, other := range a.rules.tokens {
		switch {
		case other.User != t.User:
		case other.Expired(a.now):
			delete(a.rules.tokens, id)
		default:
			count++
		}
	}
	a.check(ruleChanges, count < aggregate.MaxTokens, RulesInvalid, "the user has too many tokens")
	a.rules.tokens[t.ID] = t
}

// checkTokenRemoved checks and records the revocation of a bearer token.
func (a *Audit) checkTokenRemoved(d events.TokenRemoved) {
	a.requireFormat3("a token")
	t, known := a.rules.tokens[d.ID]
	a.check(ruleChanges, known && t.User == d.User, RulesInvalid, "the revoked token does not belong to the user")
	delete(a.rules.tokens, d.ID)
	if a.head.Format >= 7 {
		a.rules.removed[d.ID] = true
	}
}

// isTokenRemoved reports whether the token of e's request has been removed, and has not merely expired. For an
// effect from before log format 7, any token that is gone counts.
func (a *Audit) isTokenRemoved(e *effectRecord) bool {
	id := e.Prepared.Context.Auth.TokenID
	if _, exists := a.rules.tokens[id]; exists || id == "" || a.head.Format < 7 {
		return false
	}
	return a.rules.removed[id] || e.Format < 7
}

// isForOperator reports whether e is an operator's attempt, or the ledger's retry of one.
func (e *effectRecord) isForOperator() bool {
	return e.FollowsOperator || e.link().By != "" && !e.isLedgerRetry()
}

// tokenEnd returns the time at which e must end with its producer's token, since log format 9. A token that is gone
// without a removal has expired.
func (a *Audit) tokenEnd(e *effectRecord) events.Instant {
	id := e.Prepared.Context.Auth.TokenID
	t, exists := a.rules.tokens[id]
	switch {
	case a.head.Format < 9, id == "", e.isForOperator(), a.rules.removed[id], exists && t.ExpiresAt == 0:
		return aggregate.Never
	case !exists:
		return 0
	}
	return t.ExpiresAt
}

// hasLostToken reports whether e is an attempt by the ledger that must not be sent without its token.
func (a *Audit) hasLostToken(e *effectRecord) bool { return e.isLedgerRetry() && a.isTokenRemoved(e) }

// dropTokensOfFormerUsers deletes the bearer tokens of every user in `before` who has since been
// removed, or whose name has been reassigned to a different user.
func (r *rules) dropTokensOfFormerUsers(before map[events.Actor]events.User) {
	maps.DeleteFunc(r.tokens, func(_ string, t events.Token) bool {
		u, stays := r.users[t.User]
		return !stays || u.Identity() != before[t.User].Identity()
	})
}

// checkAuth checks that an effect's context names a token exactly if the request used one, and that
// the token was valid for the producer.
func (a *Audit) checkAuth(producer events.Actor, auth events.Auth) {
	if auth.Source != events.AuthToken && auth.TokenID == "" && auth.Strength != "bearer" {
		return
	}
	t, known := a.rules.tokens[auth.TokenID]
	a.check(ruleAuthority, auth.Source == events.AuthToken && auth.Strength == "bearer" && known && t.User == producer && !t.Expired(a.now), Unauthorized,
		"the effect's context does not name a valid bearer token of its producer")
}
