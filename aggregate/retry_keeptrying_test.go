package aggregate_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newKeepTryingFixture returns a ledger whose operation "bill" has keep_trying, a secret, a rule for an
// expected decline, and no business key.
func newKeepTryingFixture(t *testing.T) *billFixture {
	w := newBillFixture(t)
	text := strings.NewReplacer("  method: POST\n", "  method: POST\n  headers: {Authorization: \"${secret.TOKEN}\"}\n",
		"reconcile:\n", "  - {when: response.status == 402, outcome: failed, expected: true, cost: {usd_cents: response.json.fee}}\nreconcile:\n").Replace(rehearsal.Bill(billHasNoKey).Text)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text + "keep_trying: true\nsecrets: [TOKEN]\n")})
	return w
}

func (w *billFixture) claimWithOwnSecret(id events.EffectID) aggregate.ClaimEffect {
	claim := w.Claim(id)
	claim.CredentialSHA256 = w.State.Effect(id).Permit.CredentialSHA256
	return claim
}

// throttle sends an attempt once it is due, reports a 429 without a delay, and returns the next attempt.
func (w *billFixture) throttle(id events.EffectID) events.EffectID {
	w.t.Helper()
	w.At = max(w.At, w.State.NotBefore(w.State.Effect(id)))
	report := w.RateLimited(w.mustDo(w.claimWithOwnSecret(id)))
	report.Result.RetryAfterMS = 0
	return w.view(w.mustDo(report)).LatestAttempt
}

func (w *billFixture) expire(id events.EffectID) events.EffectID {
	w.At = w.view(id).ExpiresAt
	w.mustDo(aggregate.Sweep{Limit: 10})
	return id
}

func retryByOperator(id events.EffectID) aggregate.RetryByOperator {
	return aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id}
}

// Invariant A27.
func TestLedgerRetriesWithTheSameRequest(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	id, seconds := first, []int64{}
	for range 12 {
		id = w.throttle(id)
		wantRefusal(t, w.Do(w.claimWithOwnSecret(id)), wire.Paused)
		seconds = append(seconds, int64(w.view(id).HeldUntil.Sub(w.view(id).CreatedAt).Seconds()))
		w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "bill"}})
	}
	if want := []int64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 1800}; !slices.Equal(seconds, want) {
		t.Errorf("delays = %v, want %v", seconds, want)
	}
	if got, want := w.State.Effect(id).Prepared.Binding, w.State.Effect(first).Prepared.Binding; got.IdempotencyKey != want.IdempotencyKey || got.ExpiresAt != want.ExpiresAt {
		t.Errorf("key %s and expiry %s, want %s and %s", got.IdempotencyKey, got.ExpiresAt, want.IdempotencyKey, want.ExpiresAt)
	}
	w.wantAdvice(first, wire.AdviceWait)
	w.wantRepeat(withRetry(invoiceRequest(9, "")), id)
	w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: first})
	if got := w.view(id).Reason; got != events.ReasonWithdrawn {
		t.Errorf("the latest attempt's reason = %q, want withdrawn", got)
	}
}

// Invariant A27.
func TestLedgerDoesNotRetryPastAControl(t *testing.T) {
	type id = events.EffectID
	for name, c := range map[string]struct {
		inFlight  func(*billFixture, id)
		isRetried bool
	}{
		"a pause":     {func(w *billFixture, _ id) { w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "x"}) }, true},
		"an approval": {func(w *billFixture, _ id) { w.mustDo(aggregate.ChangePolicy{Text: rehearsal.ApproveAll}) }, false},
		"a denial": {func(w *billFixture, _ id) {
			w.mustDo(aggregate.ChangePolicy{Text: "forbid(principal, action, resource);"})
		}, false},
		"the expiry":    {func(w *billFixture, e id) { w.At = w.State.Effect(e).Prepared.Binding.ExpiresAt }, false},
		"a gap":         {func(w *billFixture, _ id) { w.loseHistory(); w.mustDo(aggregate.LoseTrack{Limit: 1}) }, false},
		"a closed task": {func(w *billFixture, _ id) { w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"}) }, false},
		"an exposure cap": {func(w *billFixture, _ id) {
			w.mustDo(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Exposure: usdCents(1)}))
		}, false},
		"a revocation": {func(w *billFixture, e id) {
			wantRefusal(w.t, w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e}), wire.TooLate)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newKeepTryingFixture(t)
			first := w.mustDo(w.claimWithOwnSecret(w.mustDo(invoiceRequest(9, ""))))
			c.inFlight(w, first)
			v := w.view(w.mustDo(w.RateLimited(first)))
			if isRetried := v.LatestAttempt != ""; isRetried != c.isRetried || v.Outcome != events.OutcomeNoEffect {
				t.Errorf("retried = %v with the outcome %q, want %v with no_effect", isRetried, v.Outcome, c.isRetried)
			}
		})
	}
}

func TestOneCommandSendsAHeldBacklogWithANewCredential(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	for id, n := first, 0; n < 6; n++ {
		id = w.throttle(id)
	}
	for range 4 {
		if w.State.HoldOf("bill").InForce() {
			t.Fatal("the operation is held, want each step counted once")
		}
		w.throttle(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5)))
	}
	if !w.State.HoldOf("bill").InForce() {
		t.Fatal("the operation is not held, want it held after five steps")
	}
	retry := retryByOperator(first)
	wantRefusal(t, w.Do(retry), wire.IllegalTransition)
	retry.Credential = aggregate.Credential{By: w.State.Operation("bill", 0).Contract.Digest, SHA256: events.DigestBytes([]byte("new"))}
	claim := w.Claim(w.mustDo(retry))
	claim.CredentialSHA256 = retry.Credential.SHA256
	if d := w.Do(claim); !d.Claimed {
		t.Errorf("the claim failed with %v, want the attempt sent at once", d.Refusal)
	}
}

func TestRequestExpiresInTheQueue(t *testing.T) {
	w := newKeepTryingFixture(t)
	request := invoiceRequest(9, "")
	request.Queued = w.At
	w.Tick(11 * time.Minute)
	d := w.Do(request)
	wantRefusal(t, d, wire.Expired)
	w.wantAdvice(w.mustDo(retryByOperator(d.EffectID)), wire.AdviceWait)
}

// Invariant A28.
func TestOperatorNeverExtendsTheProducersExpiry(t *testing.T) {
	for _, format := range []int{5, 6, events.NewestLogFormat} {
		for _, ms := range []int64{0, 1000} {
			w := newBillFixtureInFormat(t, format)
			w.govern(billHasNoKey)
			first := w.expire(w.mustDo(invoiceRequest(9, "", func(r *wire.PrepareRequest) { r.ExpiresInMS = ms })))
			w.Upgrade()
			if d := w.Do(retryByOperator(first)); (d.Refusal == nil) != (ms == 0) {
				t.Errorf("format %d, expires_in_ms %d: refusal = %v, want one only with an expiry", format, ms, d.Refusal)
			}
		}
	}
}

// Invariant A28.
func TestOperatorRetriesOnlyWhatTheProducerCould(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	held := w.billCommand(rehearsal.Producer, 0, 5)
	held.Admit = false
	for _, id := range []events.EffectID{w.declineInvoice(), w.pay(billHasNoKey), w.lose(w.submitAndClaim(billHasNoKey)), w.mustDo(held)} {
		wantRefusal(t, w.Do(retryByOperator(id)), wire.IllegalTransition)
	}
	first := w.expire(w.mustDo(w.billCommand(rehearsal.Producer, 0, needsApproval)))
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal, action == Action::"retry", resource);`})
	wantRefusal(t, w.Do(retryByOperator(first)), wire.PolicyDenied)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	second := w.expire(w.mustDo(retryByOperator(first)))
	if got := w.mustDo(retryByOperator(first)); got != second {
		t.Errorf("a second copy of the command returned %s, want a repeat of %s", got, second)
	}
	third, users := w.mustDo(retryByOperator(second)), rehearsal.Users()
	for i, u := range users {
		if swapped, ok := map[events.Role]events.Role{events.RoleOperator: events.RoleApprover, events.RoleAuditor: events.RoleOperator}[u.Role]; ok && u.Tenant == "main" {
			users[i].Role = swapped
		}
	}
	w.mustDo(aggregate.ChangeAccess{Users: users})
	wantRefusal(t, w.Do(w.Approve(rehearsal.Operator, third)), wire.SelfApproval)
	w.mustDo(w.Claim(w.mustDo(w.Approve(rehearsal.Approver, third))))
}

func TestShortDelayFromTheServiceDoesNotUseUpTheAttempts(t *testing.T) {
	w := newBillFixture(t)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.NewReplacer("expires: 10m", "expires: 64h", "retention: 24h", "retention: 96h").
		Replace(rehearsal.Bill(billHasNoKey).Text) + "keep_trying: true\n")})
	open := w.OpenTask(rehearsal.Operator, "long", "", usdCents(100), rehearsal.Producer)
	open.ExpiresAt = w.At.Add(100 * time.Hour)
	w.mustDo(open)
	id := w.mustDo(invoiceRequest(9, "", func(r *wire.PrepareRequest) { r.TaskID = "long" }))
	var delays []time.Duration
	for next := id; next != ""; {
		id = next
		if r := w.State.Effect(id).Prepared.Binding.Retry; r != nil {
			delays = append(delays, time.Duration(r.DelayMS)*time.Millisecond)
		}
		w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "bill"}})
		next = w.view(w.mustDo(w.RateLimited(w.mustDo(w.Claim(id))))).LatestAttempt // the service asks for 2 s
	}
	if len(delays) != 89 || !slices.Equal(delays[:3], []time.Duration{2 * time.Second, 2 * time.Second, 4 * time.Second}) || slices.Max(delays) != time.Hour {
		t.Errorf("%d delays: %v; want 89, from 2s, 2s and 4s up to 1h", len(delays), delays)
	}
	w.mustDo(retryByOperator(id))
}

func TestLedgerMakesNoAttemptUnderARemovedToken(t *testing.T) {
	for _, isInFlight := range []bool{true, false} {
		w := newKeepTryingFixture(t)
		token := newAddTokenCommand(w.World, rehearsal.Producer, "secret", 0)
		w.mustDo(token)
		request := invoiceRequest(9, "")
		request.TokenID = token.Token.ID
		id := w.throttle(w.mustDo(request))
		w.At = w.State.NotBefore(w.State.Effect(id))
		if isInFlight {
			w.mustDo(w.claimWithOwnSecret(id))
		}
		w.mustDo(aggregate.RemoveToken{User: token.Token.User, ID: token.Token.ID})
		if isInFlight {
			w.mustDo(w.RateLimited(id))
		} else if w.Do(w.claimWithOwnSecret(id)).Claimed {
			t.Fatal("the ledger's attempt was claimed, want it ended")
		}
		w.wantCause(id, aggregate.Wait{}, "token_removed")
		if r := w.verdict(id).Remedy(wire.EffectRetry, false); r == nil || !slices.Contains(r.Risks, wire.RiskTokenRemoved) {
			t.Errorf("remedy = %+v, want a retry that warns of the token", r)
		}
		if !w.Do(w.claimWithOwnSecret(w.mustDo(retryByOperator(id)))).Claimed {
			t.Error("the operator's attempt was not claimed, want it claimed")
		}
	}
}

func TestExpiredTokenDoesNotStopTheLedgersAttemptsInFormat8(t *testing.T) {
	w := newTokenFixture(t, 8)
	token := newAddTokenCommand(w.World, rehearsal.Producer, "secret", w.At.Add(time.Second))
	w.mustDo(token)
	request := invoiceRequest(9, "")
	request.TokenID = token.Token.ID
	id := w.mustDo(request)
	w.Tick(time.Second)
	w.mustDo(newAddTokenCommand(w.World, rehearsal.Producer, "next", 0)) // this drops the expired one
	if w.throttle(w.throttle(id)) == "" {
		t.Error("the step has no third attempt, want one")
	}
}
