package worldsim

import (
	"time"

	"github.com/effectd/effectd/events"
)

// This file checks that work ends with the token that requested it (invariant X6).

var endedWithToken = expect("a payment expired with its token")

// tokenEnd returns the expiry of a token, or the zero time if it has none.
func (r *rules) tokenEnd(id string) time.Time {
	for _, t := range r.shortTokens {
		if t.ID == id {
			return t.ExpiresAt.Time()
		}
	}
	return time.Time{}
}

func hasPassed(end, at time.Time) bool { return !end.IsZero() && !at.Before(end) }

// observeToken follows a new or existing attempt whose producer has used a token that expires.
func (w *world) observeToken(e *effect, data events.Data, at time.Time) {
	switch d := data.(type) {
	case events.Prepared:
		if e.retriedBy == "" {
			e.tokenEnds = w.rules.tokenEnd(e.token)
		} else if e.retriedBy == events.SystemActor {
			e.tokenEnds = w.byID[d.Binding.Retry.Previous].tokenEnds
		}
		if !e.tokenEnds.IsZero() {
			e.expireBy(e.tokenEnds)
		}
	case events.Dispatched:
		if hasPassed(e.tokenEnds, at) {
			w.violate("X6", "%v is claimed although its token has expired", e)
		}
	case events.Refused, events.Settled:
		w.countIf(e.reason == events.ReasonExpired && e.expires.Equal(e.tokenEnds), endedWithToken)
	default:
	}
}
