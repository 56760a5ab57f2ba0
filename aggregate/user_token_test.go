package aggregate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const tokenLifetime = time.Minute

// issueToken returns the ID and the expiry of a new token.
func (w *billFixture) issueToken(to aggregate.Caller, lifetime time.Duration) (string, events.Instant) {
	w.t.Helper()
	add := w.AddToken(to, w.At.String())
	add.Token.ExpiresAt = w.State.Head().Clock.WallTime(w.At).Add(lifetime)
	ends := w.At.Add(lifetime)
	w.mustDo(add)
	return add.Token.ID, ends
}

func (w *billFixture) submitWithToken(amount int) (events.EffectID, events.Instant) {
	w.t.Helper()
	c := invoiceRequest(amount, "")
	id, ends := w.issueToken(rehearsal.Producer, tokenLifetime)
	c.TokenID = id
	return w.mustDo(c), ends
}

func newTokenFixture(t *testing.T, format int) *billFixture {
	w := &billFixture{retryFixture: retryFixture{rehearsal.NewIn(format), t}}
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Bill(billHoldsKeyForever).Text + "keep_trying: true\n")})
	return w
}

// Invariant A42.
func TestWorkEndsWithItsToken(t *testing.T) {
	type id = events.EffectID
	unchanged := func(_ *billFixture, e id) id { return e }
	for name, c := range map[string]struct {
		amount int
		then   func(*billFixture, id) id
	}{
		"waits for approval":    {needsApproval, unchanged},
		"approved":              {needsApproval, func(w *billFixture, e id) id { return w.mustDo(w.Approve(rehearsal.Approver, e)) }},
		"admitted":              {5, unchanged},
		"retried by the ledger": {5, func(w *billFixture, e id) id { return w.throttle(w.throttle(e)) }},
		"paused": {5, func(w *billFixture, e id) id {
			w.pauseScope(wire.PauseScope{Operation: "bill"})
			return e
		}},
	} {
		for _, by := range []string{"producer", "operator"} {
			t.Run(name+", retried by its "+by, func(t *testing.T) {
				w := newTokenFixture(t, events.NewestLogFormat)
				w.mustDo(aggregate.ConfirmClock{Offset: time.Hour})
				e, ends := w.submitWithToken(c.amount)
				e = c.then(w, e)
				if got := w.view(e).ExpiresAt; got != ends {
					t.Fatalf("expiry = %s, want that of the token, %s", got, ends)
				}
				v := w.view(w.expire(e))
				if text := string(events.CanonicalOf(v)); v.Reason != events.ReasonExpired || !strings.Contains(text, "token with which it was requested") {
					t.Errorf("the effect is %s, want it expired with its token", text)
				}
				w.wantCause(e, aggregate.Wait{}, wire.AttentionCause(events.ReasonExpired))
				w.Do(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "bill"}})
				token, _ := w.issueToken(rehearsal.Producer, time.Hour)
				var retry aggregate.Command = retryByOperator(e)
				if by == "producer" {
					again := withRetry(invoiceRequest(c.amount, ""))
					again.TokenID = token
					retry = again
				}
				next := w.mustDo(retry)
				if c.amount == needsApproval {
					w.mustDo(w.Approve(rehearsal.Approver, next))
				} else {
					next = w.throttle(next)
					w.At = w.State.NotBefore(w.State.Effect(next))
				}
				w.wantAdvice(w.end(next, events.OutcomeSucceeded, 5), wire.AdviceDone)
			})
		}
	}
}

func TestOperatorsAttemptEndsWithTheOperatorsToken(t *testing.T) {
	w := newTokenFixture(t, events.NewestLogFormat)
	retry := retryByOperator(w.expire(w.mustDo(invoiceRequest(5, ""))))
	var ends events.Instant
	retry.TokenID, ends = w.issueToken(rehearsal.Operator, tokenLifetime)
	if got := w.view(w.mustDo(retry)).ExpiresAt; got != ends {
		t.Errorf("expiry = %s, want that of the token, %s", got, ends)
	}
}

// Invariant A42.
func TestWorkFromFormat8GetsNoPermitAfterItsToken(t *testing.T) {
	begin := func(t *testing.T, amount int) (*billFixture, events.EffectID, events.Instant) {
		w := newTokenFixture(t, 8)
		e, ends := w.submitWithToken(amount)
		if got := w.view(e).ExpiresAt; got <= ends {
			t.Fatalf("expiry in format 8 = %s, want one after the token's", got)
		}
		w.Upgrade()
		return w, e, ends
	}
	t.Run("approved in time", func(t *testing.T) {
		w, e, ends := begin(t, needsApproval)
		if got := w.view(w.mustDo(w.Approve(rehearsal.Approver, e))).ExpiresAt; got != ends {
			t.Errorf("expiry = %s, want %s", got, ends)
		}
	})
	t.Run("approved too late", func(t *testing.T) {
		w, e, ends := begin(t, needsApproval)
		w.At = ends
		w.issueToken(rehearsal.Producer, time.Hour) // the ledger forgets the expired one
		wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, e)), wire.Expired)
		w.wantCause(e, aggregate.Wait{}, wire.AttentionCause(events.ReasonExpired))
		w.mustDo(w.Approve(rehearsal.Approver, w.mustDo(retryByOperator(e))))
	})
	t.Run("retried in time", func(t *testing.T) {
		w, e, ends := begin(t, 5)
		if got := w.view(w.throttle(e)).ExpiresAt; got != ends {
			t.Errorf("expiry = %s, want %s", got, ends)
		}
	})
	t.Run("its permit stands, but it is not retried", func(t *testing.T) {
		w, e, ends := begin(t, 5)
		w.At = ends
		if next := w.throttle(e); next != "" {
			t.Errorf("the ledger made the attempt %s, want none", next)
		}
		w.wantCause(e, aggregate.Wait{}, wire.AttentionNotRetried)
	})
}
