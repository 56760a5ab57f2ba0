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

// retryWorld is a test fixture in which the [rehearsal.RetryingCharge] operation is registered. Its
// helper methods all act on a step named "pay".
type retryWorld struct {
	*rehearsal.World
	t *testing.T
}

func newRetryWorld(t *testing.T) retryWorld {
	w := retryWorld{rehearsal.New(), t}
	w.must(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	return w
}

func (w retryWorld) must(c aggregate.Command) events.EffectID {
	w.t.Helper()
	return mustSucceed(w.t, w.Do(c)).EffectID
}

func withRetry(c aggregate.Prepare) aggregate.Prepare {
	c.Retry = true
	return c
}

// submit submits the step with Retry set.
func (w retryWorld) submit() events.EffectID {
	w.t.Helper()
	return w.must(withRetry(charge("pay")))
}

// claimed submits the step with Retry set, and claims the new attempt.
func (w retryWorld) claimed() events.EffectID {
	w.t.Helper()
	return w.must(w.Claim(w.submit()))
}

// rateLimited adds an attempt that the service rejects with 429.
func (w retryWorld) rateLimited() events.EffectID {
	w.t.Helper()
	return w.must(w.RateLimited(w.claimed()))
}

func (w retryWorld) view(id events.EffectID) *wire.Effect {
	return w.State.View(w.State.Effect(id), w.At)
}

// wantRepeat checks that a request creates no new effect and refers to the effect `want`.
func (w retryWorld) wantRepeat(c aggregate.Prepare, want events.EffectID) {
	w.t.Helper()
	before := w.State.EffectCount()
	if d := w.Do(c); d.EffectID != want || w.State.EffectCount() != before {
		w.t.Errorf("got effect %s (%v) and %d new records, want a repeat of %s", d.EffectID, d.Refusal, w.State.EffectCount()-before, want)
	}
}

// openTask opens a root task that expires after d.
func (w retryWorld) openTask(id events.TaskID, d time.Duration) {
	open := w.OpenTask(rehearsal.Operator, id, "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = w.At.Add(d)
	w.must(open)
}

// changedRetry returns a command that retries the "pay" step, after applying the `change` callback
// to its request.
func changedRetry(change func(*wire.PrepareRequest)) aggregate.Prepare {
	r := charge("pay").Request
	change(&r)
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit, c.Retry = true, true
	return c
}

func inTask(id events.TaskID) aggregate.Prepare {
	return changedRetry(func(r *wire.PrepareRequest) { r.TaskID = id })
}

func TestRetrySendsTheSameRequest(t *testing.T) {
	w := newRetryWorld(t)
	first := w.rateLimited()
	if v := w.view(first); !v.Retryable || v.RetryAfterMS != 2000 || v.RetryNumber != 0 || v.LatestAttempt != "" {
		t.Fatalf("first attempt: %+v", v)
	}
	w.wantRepeat(charge("pay"), first)
	decided := withRetry(charge("pay"))
	decided.Decided = true
	w.wantRepeat(decided, first)

	w.must(aggregate.RegisterOperation{Contract: rehearsal.Charge(4)})
	w.Tick(time.Hour)
	second := w.rateLimited()
	w.openTask("next", 24*time.Hour)
	third := w.must(w.Claim(w.must(inTask("next"))))

	a, c := w.State.Effect(first), w.State.Effect(third)
	if v := w.view(third); v.CausalID != "pay#3" || v.RetryNumber != 3 || v.TaskID != "next" || v.Version != 3 || v.Retryable {
		t.Errorf("third attempt: %+v", v)
	}
	if c.FirstID() != first || c.Prepared.Binding.IdempotencyKey != a.Prepared.Binding.IdempotencyKey || c.Prepared.Binding.Retry.Previous != second {
		t.Errorf("binding of the third attempt: %+v", c.Prepared.Binding)
	}
	if c.Permit.ID == a.Permit.ID || c.Claim.IdempotencyUntil != a.Claim.IdempotencyUntil {
		t.Errorf("want a new permit, and retention from the first claim: %+v, %+v", c.Permit, c.Claim)
	}
	for _, id := range []events.EffectID{first, second} {
		if v := w.view(id); v.LatestAttempt != third || v.Retryable {
			t.Errorf("%s: latest attempt %q, retryable %v", v.CausalID, v.LatestAttempt, v.Retryable)
		}
	}
	w.must(w.Report(third, events.OutcomeSucceeded, nil))
	for _, repeat := range []aggregate.Prepare{charge("pay"), withRetry(charge("pay")), inTask("next"), inTask("other")} {
		w.wantRepeat(repeat, third)
	}
	if old, next := w.State.Task("main", "t").Accounts["usd_cents"], w.State.Task("main", "next").Accounts["usd_cents"]; old.Spent+old.Reserved != 0 || next.Spent != 100 {
		t.Errorf("accounts: %+v and %+v", old, next)
	}
}

func TestOutcomeDeterminesRetryability(t *testing.T) {
	report := func(change func(*aggregate.Result)) func(retryWorld) events.EffectID {
		return func(w retryWorld) events.EffectID {
			r := w.RateLimited(w.claimed())
			change(&r.Result)
			return w.must(r)
		}
	}
	expire := func(w retryWorld, id events.EffectID) events.EffectID {
		w.Tick(11 * time.Minute)
		w.must(aggregate.Sweep{Limit: 10})
		return id
	}
	held := charge("pay")
	held.Admit = false
	for _, c := range []struct {
		name string
		want bool
		end  func(retryWorld) events.EffectID
	}{
		{"rule with retry", true, retryWorld.rateLimited},
		{"not sent", true, report(func(r *aggregate.Result) { r.Retry, r.Reason = false, events.ReasonNotSent })},
		{"unsendable", true, func(w retryWorld) events.EffectID { return w.must(w.Abandon(w.submit())) }},
		{"expired after admission", true, func(w retryWorld) events.EffectID { return expire(w, w.submit()) }},
		{"expired before admission", true, func(w retryWorld) events.EffectID { return expire(w, w.must(held)) }},
		{"expiry not recorded yet", true, func(w retryWorld) events.EffectID {
			defer w.Tick(11 * time.Minute)
			return w.must(held)
		}},
		{"late result after a resubmission that could not connect", true, func(w retryWorld) events.EffectID {
			id := unknownCharge(t, w.World, "pay")
			w.must(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			end := w.End(id, "", false)
			end.Unanswered = true
			return w.must(w.RateLimited(w.must(end)))
		}},
		{"rule without retry", false, report(func(r *aggregate.Result) { r.Retry = false })},
		{"retry claimed for another rule", false, report(func(r *aggregate.Result) { r.Evidence.Rule = "outcomes[0]" })},
		{"failed", false, report(func(r *aggregate.Result) { r.Outcome = events.OutcomeFailed })},
		{"unknown", false, report(func(r *aggregate.Result) { r.Outcome, r.Reason = "", events.ReasonTimeout })},
		{"withdrawn", false, func(w retryWorld) events.EffectID {
			return w.must(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: w.submit()})
		}},
		{"revoked", false, func(w retryWorld) events.EffectID {
			return w.must(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: w.submit()})
		}},
		{"denied by policy", false, func(w retryWorld) events.EffectID {
			w.must(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
			defer w.must(aggregate.ChangePolicy{Text: rehearsal.Policy})
			return w.must(held)
		}},
		{"expired while waiting for approval", false, func(w retryWorld) events.EffectID {
			w.must(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
			return expire(w, w.submit())
		}},
		{"no_effect stated by an operator", false, func(w retryWorld) events.EffectID {
			return w.must(w.Settle(rehearsal.Operator, unknownCharge(t, w.World, "pay"), events.OutcomeNoEffect))
		}},
		{"late result during a resubmission", false, func(w retryWorld) events.EffectID {
			id := unknownCharge(t, w.World, "pay")
			w.must(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			return w.must(w.RateLimited(id))
		}},
		{"contradicted", false, func(w retryWorld) events.EffectID {
			return w.must(w.Report(w.rateLimited(), events.OutcomeSucceeded, nil))
		}},
		{"before missing history", false, func(w retryWorld) events.EffectID {
			id := w.rateLimited()
			n := len(w.Entries)
			w.must(w.Report(w.claimed(), events.OutcomeSucceeded, nil))
			w.Restore(n)
			return id
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRetryWorld(t)
			id := c.end(w)
			if got := w.view(id).Retryable; got != c.want {
				t.Errorf("retryable is %v", got)
			}
			if !c.want {
				w.wantRepeat(withRetry(charge("pay")), id)
			} else if v := w.view(w.submit()); v.RetryNumber != 2 || v.State != wire.StateAdmitted || !w.State.Effect(id).State.Terminal() {
				t.Errorf("the retry returned %+v", v)
			}
		})
	}
}

func TestRetryAfterAChangedCredential(t *testing.T) {
	w := newRetryWorld(t)
	text := strings.NewReplacer("version: 3", "version: 4\nsecrets: [TOKEN]",
		"  method: POST\n", "  method: POST\n  headers: {Authorization: \"${secret.TOKEN}\"}\n").Replace(rehearsal.RetryingCharge().Text)
	w.must(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	claim := w.Claim(w.submit())
	claim.CredentialSHA256 = events.DigestBytes([]byte("another secret"))
	if v := w.view(w.must(claim)); v.Reason != events.ReasonCredentialChanged || !v.Retryable {
		t.Fatalf("%+v", v)
	}
	if v := w.view(w.claimed()); v.State != wire.StateDispatched || v.RetryNumber != 2 {
		t.Errorf("%+v", v)
	}
}

func TestRetryNeedsItsOwnApproval(t *testing.T) {
	w := newRetryWorld(t)
	w.must(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
	approval := w.Approve(rehearsal.Approver, w.submit())
	w.must(w.RateLimited(w.must(w.Claim(w.must(approval)))))
	second := w.submit()
	if got := w.view(second).Permit.State; got != wire.PermitPendingState {
		t.Fatalf("the permit of the retry is %s", got)
	}
	approval.EffectID = second
	wantRefusal(t, w.Do(approval), wire.ApprovalInvalid)
}

func TestAStepHasAtMostTenAttempts(t *testing.T) {
	w := newRetryWorld(t)
	var last events.EffectID
	for range 10 {
		last = w.rateLimited()
	}
	if v := w.view(last); v.RetryNumber != 10 || v.Retryable {
		t.Errorf("%+v", v)
	}
	w.wantRepeat(withRetry(charge("pay")), last)
}

func TestRetryMustRequestTheSameAction(t *testing.T) {
	w := newRetryWorld(t)
	w.rateLimited()
	for _, change := range []func(*wire.PrepareRequest){
		func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"b","amount":100}`) },
		func(r *wire.PrepareRequest) { r.Precondition = events.Raw(`{"etag":"e"}`) },
		func(r *wire.PrepareRequest) { r.Operation = "wire" },
		func(r *wire.PrepareRequest) { r.Version = 1 },
	} {
		wantRefusal(t, w.Do(changedRetry(change)), wire.BindingMismatch)
	}
	other := withRetry(charge("pay"))
	other.Caller = rehearsal.Other
	wantRefusal(t, w.Do(other), wire.UnknownRun)
	w.must(aggregate.RetireOperation{Name: "charge", Version: 3})
	wantRefusal(t, w.Do(withRetry(charge("pay"))), wire.OperationRetired)
}

func TestAttemptsAreLinkedByTheLog(t *testing.T) {
	w := newRetryWorld(t)
	w.rateLimited()
	second := w.rateLimited()
	wantRefusal(t, w.Do(charge("pay#2")), wire.BindingMismatch)
	wantRefusal(t, w.Do(withRetry(charge("pay#2"))), wire.BindingMismatch)

	unrelated := w.must(charge("pay#3"))
	if v := w.view(unrelated); v.RetryNumber != 0 || v.IdempotencyKey == w.view(second).IdempotencyKey {
		t.Errorf("a step with the name of an attempt: %+v", v)
	}
	wantRefusal(t, w.Do(withRetry(charge("pay"))), wire.BindingMismatch)
	w.wantRepeat(charge("pay"), second)

	long := withRetry(charge(strings.Repeat("x", events.MaxID-1)))
	w.must(w.Abandon(w.must(long)))
	wantRefusal(t, w.Do(long), wire.InvalidRequest)
}

func TestContradictionEndsTheStep(t *testing.T) {
	t.Run("unclaimed attempt", func(t *testing.T) {
		w := newRetryWorld(t)
		first := w.rateLimited()
		w.rateLimited()
		third := w.submit()
		w.must(w.Report(first, events.OutcomeSucceeded, nil))
		if v := w.view(third); v.Outcome != events.OutcomeNoEffect || v.Reason != events.ReasonContradicted || v.Retryable {
			t.Errorf("%+v", v)
		}
		if w.Do(w.Claim(third)).Claimed {
			t.Error("the attempt was claimed after the contradiction")
		}
		w.wantRepeat(withRetry(charge("pay")), third)
	})
	t.Run("claimed attempt, and the contradicted one is collected", func(t *testing.T) {
		w := newRetryWorld(t)
		first := w.rateLimited()
		w.openTask("long", 100*time.Hour)
		second := w.must(w.Claim(w.must(inTask("long"))))
		w.must(w.Report(first, events.OutcomeSucceeded, nil))
		w.must(w.RateLimited(second))
		w.Tick(48 * time.Hour)
		w.must(aggregate.Collect{Limit: 10})
		if w.State.Effect(first) != nil || w.view(second).Retryable {
			t.Errorf("want the first attempt collected and the second not retryable: %+v", w.view(second))
		}
		w.wantRepeat(inTask("long"), second)
	})
}

// A query for the first attempt can return late and find the payment that the second attempt made.
// That evidence must be attributed to the second attempt.
func TestEvidenceByKeyBelongsToTheLatestClaimedAttempt(t *testing.T) {
	for name, advance := range map[string]func(retryWorld, events.EffectID){
		"dispatched": func(retryWorld, events.EffectID) {},
		"unknown":    func(w retryWorld, id events.EffectID) { w.must(w.Report(id, "", nil)) },
		"settled":    func(w retryWorld, id events.EffectID) { w.must(w.Report(id, events.OutcomeSucceeded, nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newRetryWorld(t)
			first := unknownCharge(t, w.World, "pay")
			w.must(w.Start(rehearsal.Operator, first, events.MethodQuery))
			w.must(w.RateLimited(first))
			second, step := w.submit(), w.State.Causal("main", "run", "pay")
			if got := w.State.KeyOwner(step); got != first {
				t.Errorf("before the second claim, the key identifies %s", got)
			}
			advance(w, w.must(w.Claim(second)))
			w.must(w.End(first, events.OutcomeSucceeded, false))
			if len(w.view(first).Contradicted) > 0 || w.view(second).Outcome != events.OutcomeSucceeded || w.State.KeyOwner(step) != second {
				t.Errorf("first %+v, second %+v", w.view(first), w.view(second))
			}
			if spent := w.State.Task("main", "t").Accounts["usd_cents"].Spent; spent != 100 {
				t.Errorf("one payment of 100 spent %d", spent)
			}
		})
	}
}

func TestRetryAndCollection(t *testing.T) {
	w := newRetryWorld(t)
	first := w.rateLimited()
	w.openTask("long", 100*time.Hour)
	second := w.must(w.Abandon(w.must(inTask("long"))))
	w.Tick(48 * time.Hour)
	w.must(aggregate.Collect{Limit: 10})
	if v := w.State.CollectedView(w.State.CausalOf(first)); v.LatestAttempt != second || w.State.Effect(first) != nil {
		t.Fatalf("the collected first attempt: %+v", v)
	}
	third := w.must(w.Abandon(w.must(inTask("long"))))
	if e := w.State.Effect(third); e.FirstID() != first || e.Prepared.Binding.Retry.Number != 3 {
		t.Fatalf("%+v", e.Prepared.Binding.Retry)
	}
	w.Tick(100 * time.Hour)
	w.must(aggregate.Collect{Limit: 10})
	w.wantRepeat(inTask("long"), third)
	if v := w.State.CollectedView(w.State.CausalOf(third)); v.Retryable || v.RetryNumber != 3 {
		t.Errorf("%+v", v)
	}
	wantRefusal(t, w.Do(charge("pay#3")), wire.BindingMismatch)
}

// A retry loads the earlier attempts from the snapshot and reuses the first attempt's encrypted
// payload, even if the payload key has been rotated since that attempt.
func TestRetryOfAProtectedPayload(t *testing.T) {
	w := newRetryWorld(t)
	text := strings.Replace(rehearsal.RetryingCharge().Text, "version: 3", "version: 4\npayload: protected", 1)
	w.must(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	oldDigest, newDigest := events.DigestBytes([]byte("old key")), events.DigestBytes([]byte("new key"))
	sealed := func(c aggregate.Prepare, digest events.Digest, former ...events.Digest) aggregate.Prepare {
		c.Sealing = aggregate.Sealing{PayloadSHA256: digest, RequestSHA256: c.Request.DigestWith(digest), FormerPayloads: former, Stored: true}
		return c
	}
	report := w.RateLimited(w.must(w.Claim(w.must(sealed(charge("pay"), oldDigest)))))
	report.Result.Evidence.Result, report.Result.Evidence.ResultSealed = events.Raw(`{"card":"4242"}`), "c2VhbGVk"
	first := w.State.Effect(w.must(report))
	if first.Settled.Evidence.Result != nil || first.SealedResult() != "c2VhbGVk" {
		t.Errorf("want only the sealed result: %+v", first.Settled.Evidence)
	}

	w.openTask("next", time.Hour)
	wantRefusal(t, w.Do(sealed(inTask("next"), newDigest)), wire.BindingMismatch)
	retry := sealed(inTask("next"), newDigest, oldDigest)
	retry.Sealing.Stored = false
	if d := w.Do(retry); !d.Seal || d.SealAs != oldDigest || len(d.Events) > 0 {
		t.Fatalf("want a request to store the payload under its first digest: %+v", d)
	}
	retry.Sealing.Stored = true
	if second := w.State.Effect(w.must(retry)); second.FirstID() != first.ID || second.Prepared.PayloadRef != first.Prepared.PayloadRef {
		t.Errorf("%+v", second.Prepared)
	}
}

func TestRetryNeedsFormat3(t *testing.T) {
	w := retryWorld{rehearsal.NewInFormat(2), t}
	for _, c := range []aggregate.Command{withRetry(charge("pay")), aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()}} {
		d := w.Do(c)
		if wantRefusal(t, d, wire.Unsupported); !strings.Contains(d.Refusal.Message, "effectd ledger upgrade") {
			t.Errorf("the message does not mention the command: %s", d.Refusal.Message)
		}
	}
	old := w.must(w.Abandon(w.must(charge("pay"))))
	upgrade := w.Takeover().(aggregate.OpenLedger)
	upgrade.Upgrade = true
	w.must(upgrade)
	if w.view(old).Retryable {
		t.Error("an effect of format 2 is retryable")
	}
	w.wantRepeat(withRetry(charge("pay")), old)
	if id := w.must(w.Abandon(w.must(charge("new")))); !w.view(id).Retryable {
		t.Error("an effect of format 3 is not retryable")
	}
	checkAuditAndDigest(t, w.World)
}
