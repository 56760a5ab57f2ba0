package aggregate_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// callContract is an operation that its producer performs. An amount above 100 needs approval.
const callContract = `name: bill
version: %d
adapter: {kind: caller}
exposes: [amount]
cost: {usd_cents: payload.amount}
reconcile:
  by_caller: %v
  query: {url: "http://127.0.0.1:8099/bills/${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded}, {when: response.status == 404, not_found: true}]
  not_found_is_conclusive: true
`

const callPolicy = rehearsal.ApproveAll + `
permit(principal in Role::"producer", action == Action::"commit", resource) when { context.payload.amount <= 100 };
permit(principal in Role::"approver", action == Action::"observe", resource);`

type callFixture struct{ *billFixture }

func newCallFixture(t *testing.T) callFixture {
	w := callFixture{&billFixture{retryFixture: newRetryFixture(t)}}
	w.register(1, true)
	w.mustDo(aggregate.ChangePolicy{Text: callPolicy})
	w.openTask("long", 10*365*24*time.Hour)
	return w
}

func (w callFixture) register(version int, byCaller bool) {
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(callContract, version, byCaller))})
}

// A callRequest is a request for the key "k". Its zero values are the producer, 9 cents and the task "t".
type callRequest struct {
	by       aggregate.Caller
	secret   string
	amount   int
	task     events.TaskID
	replaces events.EffectID
}

func (r callRequest) command() aggregate.Prepare {
	c := rehearsal.PrepareAs(cmp.Or(r.by, rehearsal.Producer), wire.PrepareRequest{TaskID: cmp.Or(r.task, "t"), Operation: "bill",
		Payload: fmt.Appendf(nil, `{"amount":%d}`, cmp.Or(r.amount, 9)), SealedContext: rehearsal.Sealed(wire.CallerRun("bill"), "k")})
	c.Admit, c.Replaces, c.NonceSHA256 = true, r.replaces, aggregate.DigestNonce(r.secret)
	return c
}

// begin decides a request and its claim, and checks whether the secret is granted the latest attempt.
func (w callFixture) begin(r callRequest, wantGrant bool) events.EffectID {
	w.t.Helper()
	d := w.Do(r.command())
	if e := w.State.Effect(d.EffectID); e != nil && !d.Frozen && e.State == wire.StateAdmitted {
		claim := w.Claim(e.ID)
		claim.NonceSHA256, claim.CredentialSHA256, claim.DeadlineMS = aggregate.DigestNonce(r.secret), "", time.Minute.Milliseconds()
		w.Do(claim)
	}
	if got := w.State.IsGranted(w.State.Effect(d.EffectID), r.secret, w.At); got != wantGrant {
		w.t.Fatalf("granted = %v with the refusal %v, want %v", got, d.Refusal, wantGrant)
	}
	return d.EffectID
}

func finishCall(id events.EffectID, secret string, o events.Outcome) aggregate.FinishCall {
	return aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: id, Nonce: secret, Result: aggregate.Result{Outcome: o}}
}

// perform begins an attempt and reports its outcome.
func (w callFixture) perform(r callRequest, o events.Outcome) events.EffectID {
	w.t.Helper()
	return w.mustDo(finishCall(w.begin(r, true), r.secret, o))
}

// abandon begins an attempt, and lets its deadline pass.
func (w callFixture) abandon(secret string) events.EffectID {
	id := w.begin(callRequest{secret: secret}, true)
	w.Tick(time.Minute + aggregate.Grace)
	w.mustDo(aggregate.Sweep{Limit: 10})
	return id
}

// Invariant A30.
func TestOnlyOneSecretIsGrantedACall(t *testing.T) {
	w := newCallFixture(t)
	id := w.begin(callRequest{secret: "a"}, true)
	w.begin(callRequest{secret: "b", replaces: id}, false)
	w.Restart()
	if orphans := w.State.Orphans(); len(orphans) > 0 {
		t.Errorf("orphans = %v, want the claim to outlive the node", orphans)
	}
	w.begin(callRequest{secret: "a"}, true)
	wantRefusal(t, w.Do(finishCall(id, "b", events.OutcomeNoEffect)), wire.Forbidden)
	w.Tick(time.Minute)
	w.begin(callRequest{secret: "a"}, false)
	w.mustDo(finishCall(id, "a", events.OutcomeSucceeded))

	w.register(2, true)
	before := w.State.Seq()
	w.mustDo(finishCall(id, "a", events.OutcomeSucceeded))
	w.wantRepeat(callRequest{secret: "c", task: "long", replaces: id}.command(), id)
	w.wantUnchanged(callRequest{secret: "c", amount: 8, replaces: id}.command(), wire.BindingMismatch, "its action has happened")
	if v := w.view(id); w.State.Seq() != before || v.Resource != "k" || v.Evidence.Source != "caller" || v.Charged["usd_cents"] != 9 {
		t.Errorf("%d entries for repeats, and the effect %+v; want none, and 9 cents for the resource k by the caller", w.State.Seq()-before, v)
	}
}

// Invariant A30.
func TestSecretWinsOneAttempt(t *testing.T) {
	w := newCallFixture(t)
	first := w.perform(callRequest{secret: "a"}, events.OutcomeNoEffect)
	w.wantRepeat(callRequest{secret: "b"}.command(), first)
	w.wantRepeat(callRequest{secret: "a", replaces: first}.command(), first)
	w.mustDo(callRequest{secret: "b", replaces: first}.command())
	w.begin(callRequest{secret: "a"}, false)
	w.begin(callRequest{secret: "b"}, true)
}

func TestCallsAreDelayedFromTheThirdAttempt(t *testing.T) {
	w := newCallFixture(t)
	first := w.perform(callRequest{secret: "a"}, events.OutcomeNoEffect)
	id := w.perform(callRequest{secret: "b", replaces: first}, events.OutcomeFailed)
	if v := w.view(id); v.IdempotencyKey != w.view(first).IdempotencyKey || v.HasCost() {
		t.Errorf("the declined attempt has the key %s and the cost %v, want the first key and no cost", v.IdempotencyKey, v.Charged)
	}
	var seconds []float64
	for n := range 12 {
		r := callRequest{secret: fmt.Sprint(n), replaces: id}
		until := w.view(w.begin(r, false)).HeldUntil
		seconds, w.At = append(seconds, until.Sub(w.view(id).UpdatedAt).Seconds()), until
		if n > 7 { // the permits of this ledger are shorter than the delay
			w.At = w.State.Head().Time
			w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "bill"}})
		}
		id = w.perform(r, events.OutcomeNoEffect)
	}
	if want := []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 1800}; !slices.Equal(seconds, want) {
		t.Errorf("delays = %v, want %v", seconds, want)
	}
	if v := w.view(id); v.IdempotencyKey == w.view(first).IdempotencyKey || v.Resource != "k" {
		t.Errorf("key %s and resource %q, want another key after the decline, and k", v.IdempotencyKey, v.Resource)
	}
}

func TestResumeEndsTheDelayOfACallThatAwaitsApproval(t *testing.T) {
	w := newCallFixture(t)
	first := w.perform(callRequest{secret: "a"}, events.OutcomeNoEffect)
	second := w.perform(callRequest{secret: "b", replaces: first}, events.OutcomeNoEffect)
	third := callRequest{secret: "c", amount: 101, replaces: second}
	id, scope := w.begin(third, false), wire.PauseScope{Operation: "bill"}
	w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Scope: scope, Reason: "maintenance"})
	w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Scope: scope})
	w.mustDo(w.Approve(rehearsal.Approver, id))
	w.begin(third, true)
	checkAuditAndDigest(t, w.World)
}

// Invariant A30.
func TestProducersShareKeysButNotPermits(t *testing.T) {
	w := newCallFixture(t)
	own, other := callRequest{secret: "a", amount: 200}, callRequest{secret: "b", amount: 200, by: rehearsal.Other}
	id := w.begin(own, false)
	w.mustDo(w.Approve(rehearsal.Approver, id))
	other.replaces = id
	w.begin(other, false)
	other.amount = 5
	w.wantUnchanged(other.command(), wire.BindingMismatch, "only its own producer")
	if got := w.view(id).State; got != wire.StatePermitted {
		t.Errorf("state = %s, want permitted until its producer calls", got)
	}
	w.perform(own, events.OutcomeNoEffect)
	finish := finishCall(w.begin(other, true), "b", events.OutcomeSucceeded)
	finish.Caller, finish.Result.Evidence.Result = rehearsal.Other, events.Raw(`"re_1"`)
	v := w.view(w.mustDo(finish))
	if shared := w.State.SharedView(rehearsal.Producer, v); shared.Advice != wire.AdviceDone || shared.Result != nil || v.Result == nil {
		t.Errorf("the other producer sees %s with the result %s, and its own %s; want done, and the result only for its own", shared.Advice, shared.Result, v.Result)
	}
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	w.wantUnchanged(own.command(), wire.PolicyDenied, "")
}

func TestCallThatOnlyThePolicyDeniedIsDecidedAgain(t *testing.T) {
	w := newCallFixture(t)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	r := callRequest{secret: "a", amount: 200}
	r.replaces = w.begin(r, false)
	w.wantUnchanged(r.command(), wire.PolicyDenied, "not replaced")
	w.mustDo(aggregate.ChangePolicy{Text: callPolicy})
	r.replaces = w.mustDo(w.Deny(rehearsal.Approver, w.mustDo(r.command())))
	r.amount = 5
	w.wantUnchanged(r.command(), wire.BindingMismatch, "an approver has denied it")
}

// Invariant A31.
func TestNoQueryFreesACallThatMayBeRunning(t *testing.T) {
	w := newCallFixture(t)
	id := w.abandon("a")
	w.Restart()
	w.Tick(time.Hour)
	for _, o := range []events.Outcome{events.OutcomeUnknown, events.OutcomeNoEffect, events.OutcomeFailed} {
		w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
		w.mustDo(w.End(id, o, o == events.OutcomeUnknown))
		w.wantCause(id, aggregate.Wait{}, wire.AttentionUnknown)
	}
	if v := w.view(w.mustDo(finishCall(id, "a", events.OutcomeSucceeded))); !v.Late || v.Advice != wire.AdviceDone {
		t.Errorf("late = %v with the advice %s, want a late success", v.Late, v.Advice)
	}
}

// Invariant A31.
func TestServiceEndsOnlyACallThatHasEndedAndHasItsOwnKey(t *testing.T) {
	raiseAfter := func(first events.Outcome) func(callFixture) events.EffectID {
		return func(w callFixture) events.EffectID {
			return w.perform(callRequest{secret: "b", replaces: w.perform(callRequest{secret: "a"}, first)}, events.OutcomeUnknown)
		}
	}
	for name, c := range map[string]struct {
		history func(callFixture) events.EffectID
		want    wire.State
	}{
		"running":    {func(w callFixture) events.EffectID { return w.abandon("a") }, wire.StateUnknown},
		"shared key": {raiseAfter(events.OutcomeNoEffect), wire.StateUnknown},
		"own key":    {raiseAfter(events.OutcomeFailed), wire.StateSettled},
	} {
		for outcome, means := range map[events.Outcome]events.Means{events.OutcomeFailed: "", events.OutcomeSucceeded: events.MeansAccepted} {
			w := newCallFixture(t)
			id := w.mustDo(w.Start(rehearsal.Operator, c.history(w), events.MethodQuery))
			end := w.End(id, outcome, false)
			end.Result.Means = means
			if got := w.view(w.mustDo(end)).State; got != c.want {
				t.Errorf("%s: state after %s %s = %s, want %s", name, outcome, means, got, c.want)
			}
		}
	}
}

// Invariant A31.
func TestEvidenceAfterAnOperatorFreedTheKeyStopsIt(t *testing.T) {
	for name, secret := range map[string]string{"a late result": "a", "a finding": ""} {
		t.Run(name, func(t *testing.T) {
			w := newCallFixture(t)
			id := w.mustDo(w.Settle(rehearsal.Operator, w.abandon("a"), events.OutcomeNoEffect))
			w.Do(finishCall(id, secret, events.OutcomeSucceeded))
			w.wantCause(id, aggregate.Wait{}, wire.AttentionContradicted)
			w.begin(callRequest{secret: "b", replaces: id}, false)
		})
	}
}

// Invariant A31.
func TestFindingSettlesOnlyAnUnknownCallAsASuccess(t *testing.T) {
	w := newCallFixture(t)
	id := w.begin(callRequest{secret: "a"}, true)
	found := finishCall(id, "", events.OutcomeSucceeded)
	found.Caller = rehearsal.Other
	wantRefusal(t, w.Do(found), wire.IllegalTransition)
	w.mustDo(finishCall(id, "a", events.OutcomeUnknown))
	wantRefusal(t, w.Do(finishCall(id, "", events.OutcomeNoEffect)), wire.IllegalTransition)
	w.register(2, false)
	wantRefusal(t, w.Do(found), wire.Forbidden)
	w.register(3, true)
	cheaper := found
	cheaper.Result.Cost = usdCents(0)
	wantRefusal(t, w.Do(cheaper), wire.InvalidRequest)
	w.wantAdvice(w.mustDo(found), wire.AdviceDone)
}

// Invariant A30.
func TestNodeDoesNotSendACall(t *testing.T) {
	w := newCallFixture(t)
	run := wire.CallerRun("bill")
	w.wantUnchanged(rehearsal.Submit(rehearsal.Producer, "bill", `{"amount":1}`, "r", "k"), wire.Unsupported, "effect.begin")
	w.wantUnchanged(rehearsal.Submit(rehearsal.Producer, "note", `{}`, run, "k"), wire.Unsupported, "effect.begin")
	id := w.perform(callRequest{secret: "a"}, events.OutcomeNoEffect)
	wantRefusal(t, w.Do(retryByOperator(id)), wire.IllegalTransition)
	wantRefusal(t, w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: run}), wire.Unsupported)
	wantRefusal(t, w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: run, Outcome: events.RunRejected}), wire.Unsupported)
}

func TestRefusedCallAfterACollectedOneThatNeverBegan(t *testing.T) {
	w := newCallFixture(t)
	r := callRequest{secret: "a", task: "long"}
	r.replaces = w.mustDo(r.command())
	w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: r.replaces})
	w.Tick(32 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	if w.State.Effect(r.replaces) != nil {
		t.Fatal("the call was not collected")
	}
	r.secret = "b"
	w.mustDo(pauseCommand(wire.PauseScope{}))
	wantRefusal(t, w.Do(r.command()), wire.Paused)
	w.mustDo(resumeCommand(wire.PauseScope{}))
	w.begin(r, true)
}

func TestCollectedCallKeepsItsKey(t *testing.T) {
	type id = events.EffectID
	revoke := func(w callFixture, e id) { w.mustDo(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e}) }
	for name, c := range map[string]struct {
		outcome       events.Outcome
		before, after func(callFixture, id)
		runsAgain     bool
	}{
		"done":          {outcome: events.OutcomeSucceeded},
		"not done":      {outcome: events.OutcomeNoEffect, runsAgain: true},
		"declined":      {outcome: events.OutcomeFailed, runsAgain: true},
		"revoked":       {outcome: events.OutcomeNoEffect, before: revoke},
		"revoked later": {outcome: events.OutcomeNoEffect, after: revoke},
		"before a gap":  {outcome: events.OutcomeNoEffect, after: func(w callFixture, _ id) { w.loseHistory() }},
		"withdrawn": {outcome: events.OutcomeNoEffect, runsAgain: true,
			before: func(w callFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCallFixture(t)
			r := callRequest{secret: "a", task: "long"}
			r.replaces = w.perform(r, c.outcome)
			key := w.view(r.replaces).IdempotencyKey
			if c.before != nil {
				c.before(w, r.replaces)
			}
			for _, want := range []bool{false, true} {
				w.Tick(16 * 24 * time.Hour)
				w.mustDo(aggregate.Collect{Limit: 10})
				if got := w.State.Effect(r.replaces) == nil; got != want {
					t.Fatalf("collected = %v, want %v", got, want)
				}
			}
			if c.after != nil {
				c.after(w, r.replaces)
			}
			if got := w.State.CollectedView(mustSucceed(t, w.Do(r.command())).Collected).Replaceable; got != c.runsAgain {
				t.Errorf("replaceable = %v, want %v", got, c.runsAgain)
			}
			r.secret = "b"
			if next := w.begin(r, c.runsAgain); c.runsAgain {
				w.wantCause(r.replaces, aggregate.Wait{}, "")
				if isNew := w.view(next).IdempotencyKey != key; isNew != (c.outcome == events.OutcomeFailed) {
					t.Errorf("new idempotency key = %v, want one only after a decline", isNew)
				}
			}
		})
	}
}
