package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// retryFixture is a test fixture in which the [rehearsal.RetryingCharge] operation is registered.
// Its helper methods all act on a step named "pay".
type retryFixture struct {
	*rehearsal.World
	t *testing.T
}

func newRetryFixture(t *testing.T) retryFixture {
	w := retryFixture{rehearsal.New(), t}
	w.mustDo(w.RegisterBeside(rehearsal.RetryingCharge()))
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	return w
}

func (w retryFixture) mustDo(c aggregate.Command) events.EffectID {
	w.t.Helper()
	return mustSucceed(w.t, w.Do(c)).EffectID
}

func withRetry(c aggregate.Prepare) aggregate.Prepare {
	c.Retry = true
	return c
}

// submit submits the step with Retry set.
func (w retryFixture) submit() events.EffectID {
	w.t.Helper()
	return w.mustDo(withRetry(submitCharge("pay")))
}

// submitAndClaim submits the step with Retry set, and claims the new attempt.
func (w retryFixture) submitAndClaim() events.EffectID {
	w.t.Helper()
	return w.mustDo(w.Claim(w.submit()))
}

// addRateLimitedAttempt adds an attempt that the service rejects with 429.
func (w retryFixture) addRateLimitedAttempt() events.EffectID {
	w.t.Helper()
	return w.mustDo(w.RateLimited(w.submitAndClaim()))
}

func (w retryFixture) view(id events.EffectID) *wire.Effect {
	return w.State.View(w.State.Effect(id), w.At)
}

// wantRepeat checks that a request creates no new effect and refers to the effect `want`.
func (w retryFixture) wantRepeat(c aggregate.Prepare, want events.EffectID) {
	w.t.Helper()
	before := w.State.EffectCount()
	if d := w.Do(c); d.EffectID != want || w.State.EffectCount() != before {
		w.t.Errorf("got effect %s (%v) and %d new records, want a repeat of %s", d.EffectID, d.Refusal, w.State.EffectCount()-before, want)
	}
}

// openTask opens a root task that expires after d.
func (w retryFixture) openTask(id events.TaskID, d time.Duration) {
	open := w.OpenTask(rehearsal.Operator, id, "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = w.At.Add(d)
	w.mustDo(open)
}

// newModifiedRetry returns a command that retries the "pay" step, after applying the `change`
// callback to its request.
func newModifiedRetry(change func(*wire.PrepareRequest)) aggregate.Prepare {
	r := submitCharge("pay").Request
	change(&r)
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit, c.Retry = true, true
	return c
}

func newRetryWithTask(id events.TaskID) aggregate.Prepare {
	return newModifiedRetry(func(r *wire.PrepareRequest) { r.TaskID = id })
}

func TestRetrySendsTheSameRequest(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	if v := w.view(first); !v.Retryable || v.RetryAfterMS != 2000 || v.RetryNumber != 0 || v.LatestAttempt != "" {
		t.Fatalf("first attempt: %+v", v)
	}
	w.wantRepeat(submitCharge("pay"), first)
	decided := withRetry(submitCharge("pay"))
	decided.Decided = true
	w.wantRepeat(decided, first)

	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Charge(4)})
	w.Tick(time.Hour)
	second := w.addRateLimitedAttempt()
	w.openTask("next", 24*time.Hour)
	third := w.mustDo(w.Claim(w.mustDo(newRetryWithTask("next"))))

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
	w.mustDo(w.Report(third, events.OutcomeSucceeded, nil))
	for _, repeat := range []aggregate.Prepare{submitCharge("pay"), withRetry(submitCharge("pay")), newRetryWithTask("next"), newRetryWithTask("other")} {
		w.wantRepeat(repeat, third)
	}
	if old, next := w.State.Task("main", "t").Accounts["usd_cents"], w.State.Task("main", "next").Accounts["usd_cents"]; old.Spent+old.Reserved != 0 || next.Spent != 100 {
		t.Errorf("accounts: %+v and %+v", old, next)
	}
}

func TestOutcomeDeterminesRetryability(t *testing.T) {
	report := func(change func(*aggregate.Result)) func(retryFixture) events.EffectID {
		return func(w retryFixture) events.EffectID {
			r := w.RateLimited(w.submitAndClaim())
			change(&r.Result)
			return w.mustDo(r)
		}
	}
	expire := func(w retryFixture, id events.EffectID) events.EffectID {
		w.Tick(11 * time.Minute)
		w.mustDo(aggregate.Sweep{Limit: 10})
		return id
	}
	held := submitCharge("pay")
	held.Admit = false
	inDoubt := map[string]bool{"late result during a resubmission": true, "contradicted": true, "before missing history": true}
	for _, c := range []struct {
		name string
		want bool
		end  func(retryFixture) events.EffectID
	}{
		{"rule with retry", true, retryFixture.addRateLimitedAttempt},
		{"not sent", true, report(func(r *aggregate.Result) {
			r.Retry, r.Reason, r.Evidence.Rule, r.Evidence.Status = false, events.ReasonNotSent, "", 0
		})},
		{"unsendable", true, func(w retryFixture) events.EffectID { return w.mustDo(w.Abandon(w.submit())) }},
		{"expired after admission", true, func(w retryFixture) events.EffectID { return expire(w, w.submit()) }},
		{"expired before admission", true, func(w retryFixture) events.EffectID { return expire(w, w.mustDo(held)) }},
		{"expiry not recorded yet", true, func(w retryFixture) events.EffectID {
			defer w.Tick(11 * time.Minute)
			return w.mustDo(held)
		}},
		{"late result after a resubmission that could not connect", true, func(w retryFixture) events.EffectID {
			id := createUnknownCharge(t, w.World, "pay")
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			end := w.End(id, "", false)
			end.Unanswered = true
			return w.mustDo(w.RateLimited(w.mustDo(end)))
		}},
		{"rule without retry", false, report(func(r *aggregate.Result) { r.Retry, r.Evidence.Rule = false, "" })},
		{"retry claimed without a rule", false, report(func(r *aggregate.Result) { r.Evidence.Rule = "" })},
		{"failed", false, report(func(r *aggregate.Result) { r.Outcome, r.Evidence.Rule = events.OutcomeFailed, "" })},
		{"succeeded", false, func(w retryFixture) events.EffectID {
			return w.mustDo(w.Report(w.submitAndClaim(), events.OutcomeSucceeded, nil))
		}},
		{"partial", false, func(w retryFixture) events.EffectID {
			return w.mustDo(w.Report(w.submitAndClaim(), events.OutcomePartial, nil))
		}},
		{"in flight", false, retryFixture.submitAndClaim},
		{"unknown", false, report(func(r *aggregate.Result) { r.Outcome, r.Reason = "", events.ReasonTimeout })},
		{"withdrawn", false, func(w retryFixture) events.EffectID {
			return w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: w.submit()})
		}},
		{"revoked", false, func(w retryFixture) events.EffectID {
			return w.mustDo(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: w.submit()})
		}},
		{"denied by policy", false, func(w retryFixture) events.EffectID {
			w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
			defer w.mustDo(aggregate.ChangePolicy{Text: rehearsal.Policy})
			return w.mustDo(held)
		}},
		{"expired while waiting for approval", true, func(w retryFixture) events.EffectID {
			w.mustDo(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
			return expire(w, w.submit())
		}},
		{"no_effect stated by an operator", false, func(w retryFixture) events.EffectID {
			return w.mustDo(w.Settle(rehearsal.Operator, createUnknownCharge(t, w.World, "pay"), events.OutcomeNoEffect))
		}},
		{"late result during a resubmission", false, func(w retryFixture) events.EffectID {
			id := createUnknownCharge(t, w.World, "pay")
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			return w.mustDo(w.RateLimited(id))
		}},
		{"contradicted", false, func(w retryFixture) events.EffectID {
			return w.mustDo(w.Report(w.addRateLimitedAttempt(), events.OutcomeSucceeded, nil))
		}},
		{"before missing history", false, func(w retryFixture) events.EffectID {
			id := w.addRateLimitedAttempt()
			n := len(w.Entries)
			w.mustDo(w.Report(w.submitAndClaim(), events.OutcomeSucceeded, nil))
			w.Restore(n)
			return id
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRetryFixture(t)
			id := c.end(w)
			if got := w.view(id).Retryable; got != c.want {
				t.Errorf("retryable = %t, want %t", got, c.want)
			}
			if got := w.view(id).StepInDoubt; got != inDoubt[c.name] {
				t.Errorf("step_in_doubt = %t, want %t", got, inDoubt[c.name])
			}
			if !c.want {
				w.wantRepeat(withRetry(submitCharge("pay")), id)
			} else if v := w.view(w.submit()); v.RetryNumber != 2 || v.Advice != wire.AdviceWait || !w.State.Effect(id).State.Terminal() {
				t.Errorf("the retry returned %+v", v)
			}
		})
	}
}

func TestRetryIsAllowedAfterCredentialChange(t *testing.T) {
	w := newRetryFixture(t)
	text := strings.NewReplacer("version: 3", "version: 4\nsecrets: [TOKEN]",
		"  method: POST\n", "  method: POST\n  headers: {Authorization: \"${secret.TOKEN}\"}\n").Replace(rehearsal.RetryingCharge().Text)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	claim := w.Claim(w.submit())
	claim.CredentialSHA256 = events.DigestBytes([]byte("another secret"))
	if v := w.view(w.mustDo(claim)); v.Reason != events.ReasonCredentialChanged || !v.Retryable {
		t.Fatalf("%+v", v)
	}
	if v := w.view(w.submitAndClaim()); v.State != wire.StateDispatched || v.RetryNumber != 2 {
		t.Errorf("%+v", v)
	}
}

func TestRetryNeedsItsOwnApproval(t *testing.T) {
	w := newRetryFixture(t)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
	approval := w.Approve(rehearsal.Approver, w.submit())
	w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(approval)))))
	second := w.submit()
	if got := w.view(second).Permit.State; got != wire.PermitPendingState {
		t.Fatalf("the permit of the retry is %s", got)
	}
	approval.EffectID = second
	wantRefusal(t, w.Do(approval), wire.ApprovalInvalid)
}

func TestAStepHasAtMostTenAttempts(t *testing.T) {
	w := newRetryFixture(t)
	var last events.EffectID
	for range 10 {
		last = w.addRateLimitedAttempt()
	}
	if v := w.view(last); v.RetryNumber != 10 || v.Retryable {
		t.Errorf("%+v", v)
	}
	w.wantRepeat(withRetry(submitCharge("pay")), last)
}

func TestRetryMustRequestTheSameAction(t *testing.T) {
	w := newRetryFixture(t)
	w.addRateLimitedAttempt()
	for _, change := range []func(*wire.PrepareRequest){
		func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"b","amount":100}`) },
		func(r *wire.PrepareRequest) { r.Precondition = events.Raw(`{"etag":"e"}`) },
		func(r *wire.PrepareRequest) { r.Operation = "wire" },
		func(r *wire.PrepareRequest) { r.Version = 1 },
	} {
		wantRefusal(t, w.Do(newModifiedRetry(change)), wire.BindingMismatch)
	}
	other := withRetry(submitCharge("pay"))
	other.Caller = rehearsal.Other
	wantRefusal(t, w.Do(other), wire.UnknownRun)
	w.mustDo(aggregate.RetireOperation{Name: "charge", Version: 3})
	wantRefusal(t, w.Do(withRetry(submitCharge("pay"))), wire.OperationRetired)
}

func TestSimilarlyNamedStepIsNotAnAttempt(t *testing.T) {
	w := newRetryFixture(t)
	w.addRateLimitedAttempt()
	second := w.addRateLimitedAttempt()
	wantRefusal(t, w.Do(submitCharge("pay#2")), wire.BindingMismatch)
	wantRefusal(t, w.Do(withRetry(submitCharge("pay#2"))), wire.BindingMismatch)

	unrelated := w.mustDo(submitCharge("pay#3"))
	if v := w.view(unrelated); v.RetryNumber != 0 || v.IdempotencyKey == w.view(second).IdempotencyKey {
		t.Errorf("a step with the name of an attempt: %+v", v)
	}
	wantRefusal(t, w.Do(withRetry(submitCharge("pay"))), wire.BindingMismatch)
	w.wantRepeat(submitCharge("pay"), second)

	long := withRetry(submitCharge(strings.Repeat("x", events.MaxID-1)))
	w.mustDo(w.Abandon(w.mustDo(long)))
	wantRefusal(t, w.Do(long), wire.InvalidRequest)
}

func TestContradictionEndsTheStep(t *testing.T) {
	t.Run("unclaimed attempt", func(t *testing.T) {
		w := newRetryFixture(t)
		first := w.addRateLimitedAttempt()
		w.addRateLimitedAttempt()
		third := w.submit()
		w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
		if v := w.view(third); v.Outcome != events.OutcomeNoEffect || v.Reason != events.ReasonContradicted || v.Retryable || !v.StepInDoubt {
			t.Errorf("third attempt = %+v, want no_effect because of the contradiction, in doubt and not retryable", v)
		}
		if w.Do(w.Claim(third)).Claimed {
			t.Error("the attempt was claimed after the contradiction")
		}
		w.wantRepeat(withRetry(submitCharge("pay")), third)
	})
	t.Run("claimed attempt, and the contradicted one is collected", func(t *testing.T) {
		w := newRetryFixture(t)
		first := w.addRateLimitedAttempt()
		w.openTask("long", 100*time.Hour)
		second := w.mustDo(w.Claim(w.mustDo(newRetryWithTask("long"))))
		w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
		w.mustDo(w.RateLimited(second))
		w.mustDo(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: first, Reason: "refunded"})
		w.Tick(48 * time.Hour)
		w.mustDo(aggregate.Collect{Limit: 10})
		if w.State.Effect(first) != nil || w.view(second).Retryable || !w.view(second).StepInDoubt {
			t.Errorf("want the first attempt collected, and the second in doubt and not retryable: %+v", w.view(second))
		}
		w.wantRepeat(newRetryWithTask("long"), second)
	})
}

// A query for the first attempt can return late and find the payment that the second attempt made.
// That evidence must be attributed to the second attempt.
func TestLateEvidenceGoesToLatestClaimedAttempt(t *testing.T) {
	for name, advance := range map[string]func(retryFixture, events.EffectID){
		"dispatched": func(retryFixture, events.EffectID) {},
		"unknown":    func(w retryFixture, id events.EffectID) { w.mustDo(w.Report(id, "", nil)) },
		"settled":    func(w retryFixture, id events.EffectID) { w.mustDo(w.Report(id, events.OutcomeSucceeded, nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newRetryFixture(t)
			first := createUnknownCharge(t, w.World, "pay")
			w.mustDo(w.Start(rehearsal.Operator, first, events.MethodQuery))
			w.mustDo(w.RateLimited(first))
			second, step := w.submit(), w.State.Causal("main", "run", "pay")
			if got := w.State.KeyOwner(step); got != first {
				t.Errorf("before the second claim, the key identifies %s", got)
			}
			advance(w, w.mustDo(w.Claim(second)))
			w.mustDo(w.End(first, events.OutcomeSucceeded, false))
			if len(w.view(first).Contradicted) > 0 || w.view(second).Outcome != events.OutcomeSucceeded || w.State.KeyOwner(step) != second {
				t.Errorf("first %+v, second %+v", w.view(first), w.view(second))
			}
			if spent := w.State.Task("main", "t").Accounts["usd_cents"].Spent; spent != 100 {
				t.Errorf("one payment of 100 spent %d", spent)
			}
		})
	}
}

func TestRetryWorksAfterEarlierAttemptIsCollected(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	w.openTask("long", 100*time.Hour)
	second := w.mustDo(w.Abandon(w.mustDo(newRetryWithTask("long"))))
	w.Tick(48 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	if v := w.State.CollectedView(w.State.CausalOf(first)); v.LatestAttempt != second || w.State.Effect(first) != nil {
		t.Fatalf("the collected first attempt: %+v", v)
	}
	third := w.mustDo(w.Abandon(w.mustDo(newRetryWithTask("long"))))
	if e := w.State.Effect(third); e.FirstID() != first || e.Prepared.Binding.Retry.Number != 3 {
		t.Fatalf("%+v", e.Prepared.Binding.Retry)
	}
	w.Tick(100 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.wantRepeat(newRetryWithTask("long"), third)
	if v := w.State.CollectedView(w.State.CausalOf(third)); v.Retryable || v.RetryNumber != 3 {
		t.Errorf("%+v", v)
	}
	wantRefusal(t, w.Do(submitCharge("pay#3")), wire.BindingMismatch)
}

// A retry loads the earlier attempts from the snapshot and reuses the first attempt's encrypted
// payload, even if the payload key has been rotated since that attempt.
func TestRetryReusesProtectedPayload(t *testing.T) {
	w := newRetryFixture(t)
	text := strings.Replace(rehearsal.RetryingCharge().Text, "version: 3", "version: 4\npayload: protected", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	oldDigest, newDigest := events.DigestBytes([]byte("old key")), events.DigestBytes([]byte("new key"))
	sealed := func(c aggregate.Prepare, digest events.Digest, former ...events.Digest) aggregate.Prepare {
		c.Sealing = aggregate.Sealing{PayloadSHA256: digest, RequestSHA256: c.Request.DigestWith(digest), FormerPayloads: former, Stored: true}
		return c
	}
	report := w.RateLimited(w.mustDo(w.Claim(w.mustDo(sealed(submitCharge("pay"), oldDigest)))))
	report.Result.Evidence.Result, report.Result.Evidence.ResultSealed = events.Raw(`{"card":"4242"}`), "c2VhbGVk"
	first := w.State.Effect(w.mustDo(report))
	if first.Settled.Evidence.Result != nil || first.SealedResult() != "c2VhbGVk" {
		t.Errorf("want only the sealed result: %+v", first.Settled.Evidence)
	}

	w.openTask("next", time.Hour)
	wantRefusal(t, w.Do(sealed(newRetryWithTask("next"), newDigest)), wire.BindingMismatch)
	retry := sealed(newRetryWithTask("next"), newDigest, oldDigest)
	retry.Sealing.Stored = false
	if d := w.Do(retry); !d.Seal || d.SealAs != oldDigest || len(d.Events) > 0 {
		t.Fatalf("want a request to store the payload under its first digest: %+v", d)
	}
	retry.Sealing.Stored = true
	if second := w.State.Effect(w.mustDo(retry)); second.FirstID() != first.ID || second.Prepared.PayloadRef != first.Prepared.PayloadRef {
		t.Errorf("%+v", second.Prepared)
	}
}

// A node that was restored with outdated keys must not claim that a repeat is another request.
func TestRepeatIsNoMismatchWhilePayloadKeyIsMissing(t *testing.T) {
	w := newRetryFixture(t)
	text := strings.Replace(rehearsal.RetryingCharge().Text, "version: 3", "version: 4\npayload: protected", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	w.mustDo(aggregate.ChangeKey{KeyChanged: events.KeyChanged{Key: events.KeyOfPayloads, PublicKey: "new", Former: "old"}})
	sealedWith := func(digested string, keys ...string) aggregate.Prepare {
		c, digest := submitCharge("pay"), events.DigestBytes([]byte(digested))
		c.Sealing = aggregate.Sealing{PayloadSHA256: digest, RequestSHA256: c.Request.DigestWith(digest), Keys: keys, Stored: true}
		return c
	}
	w.mustDo(sealedWith("the payload", "new", "old"))
	wantRefusal(t, w.Do(sealedWith("the payload under the old key", "old")), wire.Unsupported)
	wantRefusal(t, w.Do(sealedWith("the payload under the new key", "new")), wire.Unsupported)
	wantRefusal(t, w.Do(sealedWith("another payload", "new", "old")), wire.BindingMismatch)
}

func TestEffectOfFormat2IsNotRetryable(t *testing.T) {
	w := retryFixture{rehearsal.Reenact(t, 2), t}
	old := w.mustDo(w.Abandon(w.mustDo(submitCharge("pay"))))
	w.Upgrade()
	if w.view(old).Retryable {
		t.Error("an effect of format 2 is retryable")
	}
	w.wantRepeat(withRetry(submitCharge("pay")), old)
	if id := w.mustDo(w.Abandon(w.mustDo(submitCharge("new")))); !w.view(id).Retryable {
		t.Error("a new effect is not retryable")
	}
	checkAuditAndDigest(t, w.World)
}

func withRetryOf(c aggregate.Prepare, id events.EffectID) aggregate.Prepare {
	c.RetryOf = id
	return c
}

// However late a copy arrives, and whether or not it also sets Retry, it creates no further attempt.
func TestCopiesOfRetryOfCreateOneAttempt(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	w.openTask("next", time.Hour)
	request := withRetryOf(newRetryWithTask("next"), first)
	request.Retry = false
	second := w.mustDo(request)
	if v := w.view(second); v.RetryNumber != 2 || v.TaskID != "next" {
		t.Fatalf("got attempt %d under task %s, want attempt 2 under task next", v.RetryNumber, v.TaskID)
	}
	w.wantRepeat(request, second)
	w.mustDo(w.RateLimited(w.mustDo(w.Claim(second))))
	w.wantRepeat(request, second)
	w.wantRepeat(withRetry(request), second)

	third := w.mustDo(withRetryOf(request, second))
	if got := w.view(third).RetryNumber; got != 3 {
		t.Fatalf("attempt = %d, want 3", got)
	}
	w.mustDo(w.Report(w.mustDo(w.Claim(third)), events.OutcomeSucceeded, nil))
	for _, id := range []events.EffectID{first, second, third} {
		w.wantRepeat(withRetryOf(request, id), third)
	}
}

func TestRetryOfAnotherEffectIsAPlainRequest(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	w.openTask("next", time.Hour)
	// A new step gets its first attempt, which is not linked to the effect.
	other := w.mustDo(withRetryOf(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"other","amount":1}`, "run", "other"), first))
	if v := w.view(other); other == first || v.RetryNumber != 0 {
		t.Errorf("got effect %s with retry number %d, want the first attempt of a new step", other, v.RetryNumber)
	}
	w.mustDo(w.RateLimited(w.mustDo(w.Claim(other))))
	for _, id := range []events.EffectID{other, "no-such-effect"} {
		w.wantRepeat(withRetryOf(submitCharge("pay"), id), first)
		// Only a retry may change the task.
		if d := w.Do(withRetryOf(newRetryWithTask("next"), id)); d.Refusal == nil || d.Refusal.Code != wire.BindingMismatch {
			t.Errorf("refusal with another task = %v, want binding_mismatch", d.Refusal)
		}
	}
	changed := newModifiedRetry(func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"a1","amount":900}`) })
	if d := w.Do(withRetryOf(changed, first)); d.Refusal == nil || d.Refusal.Code != wire.BindingMismatch {
		t.Errorf("refusal with another payload = %v, want binding_mismatch", d.Refusal)
	}
}

func TestRetryOfUnconditionalWriteMayOverwrite(t *testing.T) {
	for _, tc := range []struct {
		method       string
		precondition events.Raw
		want         bool
	}{{"PUT", nil, true}, {"PUT", events.Raw(`{"etag":"7"}`), false}, {"POST", nil, false}} {
		w := newHoldFixture(t, "")
		text := fmt.Sprintf(heldContract, 2, "precondition: {header: If-Match, from: precondition.etag}")
		w.runAndExpect("", aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(text, "POST", tc.method, 1))})
		submit := w.newSubmitCommand(rehearsal.Producer, "pay", "t", "a")
		submit.Request.Precondition = tc.precondition
		id := w.runAndExpect("", submit).EffectID
		w.runAndExpect("", w.Claim(id))
		report := w.Report(id, events.OutcomeNoEffect, nil)
		report.Result.Reason, report.Result.Evidence.Status = events.ReasonNotSent, 0
		w.runAndExpect("", report)
		for _, replace := range []bool{false, true} {
			remedy := w.State.Verdict(id, aggregate.Conditions{}, w.At).Remedy(wire.EffectRetry, replace)
			if remedy == nil || slices.Contains(remedy.Risks, wire.RiskOverwrite) != tc.want {
				t.Errorf("%s with precondition %s: remedy = %+v, want the risk of overwriting: %t", tc.method, tc.precondition, remedy, tc.want)
			}
		}
	}
}
