package aggregate_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const refundContract = `
name: refund
version: 1
input:
  type: object
  required: [charge]
  additionalProperties: false
  properties: {charge: {type: string, format: effect-ref}}
resource: refund/${payload.charge}
exposes: [charge]
cost: {}
adapter: {kind: http, method: POST, url: "http://127.0.0.1:9/refunds"}
outcomes: [{when: response.status == 201, outcome: succeeded}]
`

// A payload can refer to another effect only if the caller is allowed to see that effect. Approvers
// are shown the referenced effect.
func TestPayloadCanReferOnlyToVisibleEffects(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(refundContract)}))
	charged := mustSucceed(t, w.Do(submitCharge("paid"))).EffectID
	mustSucceed(t, w.Do(w.Claim(charged)))
	mustSucceed(t, w.Do(w.Report(charged, events.OutcomeSucceeded, nil)))
	prepareRefund := func(by aggregate.Caller, causal events.CausalID, id string) aggregate.Decision {
		return w.Do(rehearsal.Prepare(by, "refund", `{"charge":"`+id+`"}`, events.RunID("refunds of "+string(by.Principal)), causal))
	}
	wantRefusal(t, prepareRefund(rehearsal.Producer, "no id", "the last one"), wire.InputSchemaViolation)
	wantRefusal(t, prepareRefund(rehearsal.Producer, "unknown", "01JZ8M6B7C8D9E0F1G2H3J4K5M"), wire.UnknownEffect)
	wantRefusal(t, prepareRefund(rehearsal.Other, "of another", string(charged)), wire.UnknownEffect)

	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action in [Action::"request_approval", Action::"observe"], resource);`}))
	id := mustSucceed(t, prepareRefund(rehearsal.Producer, "mine", string(charged))).EffectID
	p := w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At)
	if p == nil || len(p.References) != 1 || p.References[0].Field != "charge" || p.References[0].Operation != "charge" || p.References[0].Outcome != events.OutcomeSucceeded {
		t.Errorf("pending approval = %+v, want one reference to the succeeded charge", p)
	}
	refusal := prepareRefund(rehearsal.Producer, "none", "01JZ8M6B7C8D9E0F1G2H3J4K5M").Refusal
	if refusal == nil || refusal.Field != "payload/charge" {
		t.Errorf("refusal = %+v, want the field payload/charge", refusal)
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}

func newRefundFixture(t *testing.T) retryFixture {
	w := newRetryFixture(t)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Refund()})
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	return w
}

// claimCharge claims a new charge of at most 100 cents.
func (w retryFixture) claimCharge(step events.CausalID, task events.TaskID) events.EffectID {
	w.t.Helper()
	c := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: task, Operation: "charge", Version: 1,
		Payload: events.Raw(`{"account":"a","amount":100}`), SealedContext: rehearsal.Sealed("run", step)})
	c.Admit = true
	return w.mustDo(w.Claim(w.mustDo(c)))
}

func (w retryFixture) wantUnmet(c aggregate.Command, message string) {
	w.t.Helper()
	d := w.Do(c)
	if d.Refusal == nil || d.Refusal.Code != wire.ConditionUnmet || !strings.Contains(d.Refusal.Message, message) || len(d.Events) > 0 {
		w.t.Errorf("refusal = %v with %d events, want condition_unmet with %q and no event", d.Refusal, len(d.Events), message)
	}
}

func TestUnmetConditionRefusesWithoutUsingTheStep(t *testing.T) {
	w := newRefundFixture(t)
	paid := w.mustDo(w.Report(w.claimCharge("paid", "t"), events.OutcomeSucceeded, events.Amounts{"usd_cents": 80}))
	declined := w.mustDo(w.Report(w.claimCharge("declined", "t"), events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
	accept := w.Report(w.claimCharge("job", "t"), events.OutcomeSucceeded, nil)
	accept.Result.Means = events.MeansAccepted
	job, inFlight, unknown := w.mustDo(accept), w.claimCharge("in flight", "t"), w.lose(w.claimCharge("unknown", "t"))
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})

	w.wantUnmet(rehearsal.SubmitRefund(paid, 81, "refund"), rehearsal.RefundTooLarge)
	for _, id := range []events.EffectID{declined, job, inFlight, unknown} {
		w.wantUnmet(rehearsal.SubmitRefund(id, 1, "refund"), rehearsal.RefundUnpaid)
	}
	refund := w.mustDo(rehearsal.SubmitRefund(paid, 80, "refund"))
	want := events.References{"charge": {EffectID: paid, Operation: "charge", Resource: "account/a", Cost: events.Amounts{"usd_cents": 80}, Outcome: events.OutcomeSucceeded}}
	if got := w.State.Effect(refund).Prepared.Binding.References; !reflect.DeepEqual(got, want) {
		t.Errorf("references = %+v, want %+v", got, want)
	}
	w.wantUnmet(rehearsal.SubmitRefund(refund, 1, "refund of a refund"), rehearsal.RefundUnpaid)

	// An evaluation from before the job's completion must not decide the request.
	evaluated := w.State.Evaluate(rehearsal.SubmitRefund(job, 100, "refund of the job"))
	w.mustDo(w.Settle(rehearsal.Operator, job, events.OutcomeSucceeded))
	w.mustDo(evaluated)

	for _, other := range []aggregate.Caller{rehearsal.Other, rehearsal.Stranger} {
		c := rehearsal.SubmitRefund(declined, 1, "refund")
		c.Caller, c.Request.SealedContext = other, rehearsal.Sealed("other", "refund")
		if d := w.Do(c); d.Refusal == nil || d.Refusal.Code == wire.ConditionUnmet {
			t.Errorf("%v got %v, want a refusal that reveals nothing about the charge", other, d.Refusal)
		}
	}
}

// Each check stops the refund at one stage of its life. The verdict is the same after the charge has
// been collected.
func TestRevisedReferenceStopsTheEffect(t *testing.T) {
	revisions := map[string]func(w retryFixture, charge events.EffectID){
		"nothing": func(retryFixture, events.EffectID) {},
		"a correction": func(w retryFixture, charge events.EffectID) {
			w.mustDo(w.Correct(rehearsal.Operator, charge, events.Amounts{"usd_cents": 99}, false))
		},
		"a closed contradiction": func(w retryFixture, charge events.EffectID) {
			w.mustDo(w.Report(charge, events.OutcomeFailed, nil))
			w.mustDo(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: charge, Reason: "seen"})
		},
	}
	// A stage takes a submitted refund further, and returns the command that would send it.
	stages := map[string]func(w retryFixture, refund events.EffectID) func() aggregate.Command{
		"claim": func(w retryFixture, id events.EffectID) func() aggregate.Command {
			return func() aggregate.Command { return w.Claim(id) }
		},
		"retry": func(w retryFixture, id events.EffectID) func() aggregate.Command {
			w.mustDo(w.RateLimited(w.mustDo(w.Claim(id))))
			return func() aggregate.Command { return rehearsal.Retry(w.State.Effect(id), "long") }
		},
		"claim of a retry": func(w retryFixture, id events.EffectID) func() aggregate.Command {
			second := w.mustDo(rehearsal.Retry(w.State.Effect(w.mustDo(w.RateLimited(w.mustDo(w.Claim(id))))), "long"))
			return func() aggregate.Command { return w.Claim(second) }
		},
		"resubmission": func(w retryFixture, id events.EffectID) func() aggregate.Command {
			w.lose(id)
			return func() aggregate.Command { return w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey) }
		},
	}
	for revision, revise := range revisions {
		for stage, advance := range stages {
			for _, isCollected := range []bool{false, true} {
				w := newRefundFixture(t)
				charge := w.addCollectableCharge()
				refund := rehearsal.SubmitRefund(charge, 50, "refund")
				refund.Request.TaskID = "long"
				send := advance(w, w.mustDo(refund))
				revise(w, charge)
				if w.Tick(time.Second); isCollected {
					if w.mustDo(aggregate.Collect{Limit: 10}); w.State.Effect(charge) != nil {
						t.Fatal("the charge is still live, want it collected")
					}
				}
				d := w.Do(send())
				isStopped := d.Refusal != nil && d.Refusal.Code == wire.ConditionUnmet || d.Refusal == nil && w.view(d.EffectID).Reason == events.ReasonConditionUnmet
				if want := revision != "nothing"; isStopped != want || !want && d.Refusal != nil {
					t.Errorf("%s after %s, collected = %v: stopped = %v (%v), want %v", stage, revision, isCollected, isStopped, d.Refusal, want)
				}
			}
		}
	}
}

// addCollectableCharge returns a successful charge whose retention has ended, and opens the task
// "long" in place of those that have expired by then.
func (w retryFixture) addCollectableCharge() events.EffectID {
	w.t.Helper()
	w.openTask("old", time.Minute)
	charge := w.mustDo(w.Report(w.claimCharge("paid", "old"), events.OutcomeSucceeded, nil))
	long := w.OpenTask(rehearsal.Operator, "long", "", events.Amounts{"usd_cents": 1000}, rehearsal.Producer)
	w.Tick(25 * time.Hour)
	long.ExpiresAt = w.At.Add(time.Hour)
	w.mustDo(long)
	return charge
}

func TestRevisionEndsUnsentEffects(t *testing.T) {
	w := newRefundFixture(t)
	var charges []events.EffectID
	refund := func(step events.CausalID, admit bool) events.EffectID {
		charges = append(charges, w.mustDo(w.Report(w.claimCharge(step, "t"), events.OutcomeSucceeded, nil)))
		c := rehearsal.SubmitRefund(charges[len(charges)-1], 50, step)
		c.Admit = admit
		return w.mustDo(c)
	}
	permitted, admitted := refund("permitted", false), refund("admitted", true)
	retryable, unknown := w.mustDo(w.RateLimited(w.mustDo(w.Claim(refund("retryable", true))))), w.lose(refund("unknown", true))
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource); forbid(principal, action == Action::"commit", resource)
		when { context.payload.amount == 51 };`})
	charges = append(charges, w.mustDo(w.Report(w.claimCharge("waiting", "t"), events.OutcomeSucceeded, nil)))
	waiting := w.mustDo(rehearsal.SubmitRefund(charges[len(charges)-1], 51, "waiting"))
	approval, before := w.Approve(rehearsal.Approver, waiting), w.State.Head().Retractions
	for _, id := range charges {
		w.mustDo(w.Correct(rehearsal.Operator, id, events.Amounts{"usd_cents": 100}, false))
	}
	if w.State.Head().Retractions == before {
		t.Error("the corrections did not schedule a recheck, want one")
	}
	if p := w.State.Pending(rehearsal.Approver, w.State.Effect(waiting), w.At); p != nil {
		t.Errorf("approvers are still asked about %s, want no pending effect", waiting)
	}
	wantRefusal(t, w.Do(approval), wire.ConditionUnmet)
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	for _, id := range []events.EffectID{waiting, permitted, admitted} {
		if e := w.State.Effect(id); !e.State.Terminal() || w.view(id).Reason != events.ReasonConditionUnmet {
			t.Errorf("%s is %s with the reason %q, want it ended with condition_unmet", e.FirstCausalID(), e.State, w.view(id).Reason)
		}
		w.wantAdvice(id, wire.AdviceNewStep)
	}
	w.wantAdvice(retryable, wire.AdviceNewStep)
	w.wantAdvice(unknown, wire.AdviceAskOperator)
	w.wantResubmission(unknown, wire.ConditionUnmet)
	if got := w.State.TaskView(w.State.Task("main", "t")).Budgets["usd_cents"].Reserved; got != 50 {
		t.Errorf("reserved = %d, want only the unknown refund's 50", got)
	}
	w.wantUnmet(rehearsal.SubmitRefund(charges[1], 50, "again"), "contradicted or corrected")

	// A version without conditions does not rely on the charge, and finds the business key free.
	text := strings.Replace(rehearsal.Refund().Text, "version: 1", "version: 2", 1)
	text = text[:strings.Index(text, "conditions:")] + text[strings.Index(text, "unique:"):]
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	if d := w.Do(w.Claim(w.mustDo(rehearsal.SubmitRefund(charges[1], 50, "again")))); !d.Claimed {
		t.Errorf("the refund without conditions was not claimed (%v), want it claimed", d.Refusal)
	}
}

// A payment by another route must not rely on an attempt whose retry can still pay.
func TestRetryableAttemptHasNoFinalOutcome(t *testing.T) {
	w := newRefundFixture(t)
	attempt := w.mustDo(w.Abandon(w.mustDo(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "first"))))
	fallback := strings.NewReplacer("name: refund", "name: fallback", `== "succeeded"`, `== "no_effect"`).Replace(rehearsal.Refund().Text)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fallback)})
	w.wantUnmet(rehearsal.Submit(rehearsal.Producer, "fallback", `{"amount":0,"charge":"`+string(attempt)+`"}`, "run", "second"), rehearsal.RefundUnpaid)
}
