package aggregate_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants identify the kinds of the [rehearsal.Bill] contract.
const (
	billRefusesDuplicates = iota + 1
	billRequiresDuplicateApproval
	billHoldsKeyForever
	billHasNoKey
)

// billFixture is a test ledger in which the "bill" operation is registered. All of its requests use
// the same account, and thus the same business key.
type billFixture struct {
	retryFixture
	steps int
}

func newBillFixture(t *testing.T) *billFixture {
	w := &billFixture{retryFixture: newRetryFixture(t)}
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return w
}

// govern makes sure that the newest version has the `unique` section of the given kind.
func (w *billFixture) govern(kind int64) {
	if newest := w.State.Operation("bill", 0); newest == nil {
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Bill(kind)})
	} else if v := newest.Contract.Version; (v-kind)%rehearsal.BillKinds != 0 {
		w.mustDo(w.RegisterBeside(rehearsal.Bill((v/rehearsal.BillKinds+1)*rehearsal.BillKinds + kind)))
	}
}

// newBillCommand returns a submit command with a new run and step, for a version of the given kind.
func (w *billFixture) newBillCommand(c aggregate.Caller, kind int64, amount int) aggregate.Prepare {
	w.govern(kind)
	return w.billCommand(c, w.State.Operation("bill", 0).Contract.Version, amount)
}

func (w *billFixture) billCommand(c aggregate.Caller, version int64, amount int) aggregate.Prepare {
	w.steps++
	name := fmt.Sprint("step-", w.steps)
	cmd := rehearsal.PrepareAs(c, wire.PrepareRequest{TaskID: "t", Operation: "bill", Version: version,
		Payload: events.Raw(fmt.Sprintf(`{"account":"Secret-7","amount":%d}`, amount)), SealedContext: rehearsal.Sealed(events.RunID(name), events.CausalID(name))})
	cmd.Admit = true
	return cmd
}

func (w *billFixture) submitAndClaim(version int64) events.EffectID {
	w.t.Helper()
	return w.mustDo(w.Claim(w.mustDo(w.newBillCommand(rehearsal.Producer, version, 5))))
}

func (w *billFixture) isKeyHeld() bool {
	w.t.Helper()
	cmd := w.billCommand(rehearsal.Other, 0, 5)
	cmd.Admit = false
	return w.view(w.mustDo(cmd)).State != wire.StatePermitted
}

func (w *billFixture) pendingApproval(id events.EffectID) *wire.Pending {
	return w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At)
}

func TestOutcomeDeterminesBusinessKeyRelease(t *testing.T) {
	free, paid := events.Amounts{"usd_cents": 0}, events.Amounts{"usd_cents": 5}
	result := func(o events.Outcome, cost events.Amounts) func(*billFixture, events.EffectID) {
		return func(w *billFixture, id events.EffectID) { w.mustDo(w.Report(id, o, cost)) }
	}
	job := func(o events.Outcome, cost events.Amounts) func(*billFixture, events.EffectID) {
		return func(w *billFixture, id events.EffectID) {
			accepted := w.Report(id, events.OutcomeSucceeded, nil)
			accepted.Result.Means = events.MeansAccepted
			w.mustDo(accepted)
			if w.Tick(time.Hour); o != "" {
				w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
				end := w.End(id, o, false)
				end.Result.Cost = cost
				w.mustDo(end)
			}
		}
	}
	contradicted := func(o events.Outcome) func(*billFixture, events.EffectID) {
		return func(w *billFixture, id events.EffectID) {
			w.mustDo(w.Report(id, events.OutcomeNoEffect, nil))
			w.Tick(time.Hour)
			w.mustDo(w.Report(id, o, nil))
		}
	}
	for _, c := range []struct {
		name    string
		version int64
		end     func(*billFixture, events.EffectID)
		// held is whether the key is still held after the effect ends, and heldWithin is whether it
		// is still held once the contract's `within` period has passed.
		held, heldWithin bool
	}{
		{"unknown", billRefusesDuplicates, result("", nil), true, true},
		{"no effect", billRefusesDuplicates, result(events.OutcomeNoEffect, nil), false, false},
		{"failed at zero cost", billRefusesDuplicates, result(events.OutcomeFailed, free), false, false},
		{"failed at a cost", billRefusesDuplicates, result(events.OutcomeFailed, paid), true, true},
		{"failed at an unmeasured cost", billRefusesDuplicates, result(events.OutcomeFailed, nil), true, true},
		{"partial", billRefusesDuplicates, result(events.OutcomePartial, free), true, true},
		{"succeeded", billRefusesDuplicates, result(events.OutcomeSucceeded, nil), true, false},
		{"succeeded without within", billHoldsKeyForever, result(events.OutcomeSucceeded, nil), true, true},
		{"job accepted", billRefusesDuplicates, job("", nil), true, true},
		{"job succeeded", billRefusesDuplicates, job(events.OutcomeSucceeded, nil), true, false},
		{"job had no effect", billRefusesDuplicates, job(events.OutcomeNoEffect, nil), false, false},
		{"job failed at zero cost", billRefusesDuplicates, job(events.OutcomeFailed, free), false, false},
		{"job failed at an unmeasured cost", billRefusesDuplicates, job(events.OutcomeFailed, nil), true, true},
		{"contradicted by a success", billRefusesDuplicates, contradicted(events.OutcomeSucceeded), true, false},
		{"contradicted by a failure", billRefusesDuplicates, contradicted(events.OutcomeFailed), true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newBillFixture(t)
			c.end(w, w.submitAndClaim(c.version))
			ended := w.At
			// each command advances the clock by 1 ms
			w.At = ended.Add(rehearsal.BillWithin - 2*time.Millisecond)
			if held, heldWithin := w.isKeyHeld(), w.isKeyHeld(); held != c.held || heldWithin != c.heldWithin {
				t.Errorf("held just before and at the end of within: %v, %v; want %v, %v", held, heldWithin, c.held, c.heldWithin)
			}
		})
	}
}

func TestDuplicateRevealsOriginalOnlyToAuthorizedCallers(t *testing.T) {
	w := newBillFixture(t)
	first := w.submitAndClaim(billRefusesDuplicates)
	for producer, want := range map[aggregate.Caller]events.EffectID{rehearsal.Producer: first, rehearsal.Other: ""} {
		// The duplicate is refused immediately, even though the policy would require approval.
		d := w.Do(w.newBillCommand(producer, billHoldsKeyForever, 101))
		wantRefusal(t, d, wire.DuplicateEffect)
		e, v := w.State.Effect(d.EffectID), w.view(d.EffectID)
		if v.DuplicateOf != want || w.State.DuplicateOf(producer, e, w.At) != want || v.BusinessKey != "account/secret-7" || e.Permit != nil ||
			strings.Contains(v.RefusalError().Message, string(first)) != (want != "") {
			t.Errorf("%v sees %+v", producer, v)
		}
		if got := w.State.DuplicateOf(rehearsal.Operator, e, w.At); got != first {
			t.Errorf("the operator sees %q", got)
		}
	}
}

func TestBusinessKeyIsAcquiredAtAdmission(t *testing.T) {
	w := newBillFixture(t)
	held := w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)
	held.Admit = false
	permitted, waiting := w.mustDo(held), w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 101))
	w.submitAndClaim(billRefusesDuplicates)
	wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, permitted)), wire.DuplicateEffect)
	if p := w.pendingApproval(waiting); p.Duplicate == nil || p.Duplicate.Approvable || p.Lifts != nil {
		t.Errorf("pending: %+v", p)
	}
	wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
}

// The JSON library omits an empty `lifts`, so a permit with one would have two digests.
func TestPermitOmitsEmptyLifts(t *testing.T) {
	w := newBillFixture(t)
	id := w.mustDo(w.newBillCommand(rehearsal.Other, billRequiresDuplicateApproval, 101))
	signed := w.Signed(rehearsal.Approver, id, "approve", func(s map[string]any) { s["lifts"] = map[string]any{} })
	w.mustDo(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: signed})
	if lifts := w.State.Effect(id).Permit.Authorization.Lifts; lifts != nil {
		t.Errorf("the permit lifts %+v, want no such member", lifts)
	}
}

func TestDuplicateApprovalIdentifiesOriginal(t *testing.T) {
	w := newBillFixture(t)
	early := w.mustDo(w.newBillCommand(rehearsal.Other, billRequiresDuplicateApproval, 101))
	stale := w.Approve(rehearsal.Approver, early)
	first := w.submitAndClaim(billRequiresDuplicateApproval)
	wantRefusal(t, w.Do(stale), wire.ApprovalInvalid)

	second := w.mustDo(w.newBillCommand(rehearsal.Other, billRequiresDuplicateApproval, 5))
	p := w.pendingApproval(second)
	if d := p.Duplicate; d.EffectID != first || !d.Unsettled || d.Effect.State != wire.StateDispatched ||
		!strings.Contains(p.Statement, `"lifts":{"duplicate_of":"`+string(first)+`","holders":["`+string(first)+`"]}`) || !strings.HasPrefix(p.Reason, "an earlier effect has not been settled") {
		t.Errorf("pending: %+v", p)
	}
	for _, lifts := range []any{map[string]any{}, map[string]any{"duplicate_of": early}, map[string]any{"duplicate_of": "x"}} {
		signed := w.Signed(rehearsal.Approver, second, "approve", func(s map[string]any) { s["lifts"] = lifts })
		wantRefusal(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: second, Signed: signed}), wire.ApprovalInvalid)
	}
	w.mustDo(w.Claim(w.mustDo(w.Approve(rehearsal.Approver, second))))
	w.mustDo(w.Report(first, events.OutcomeNoEffect, nil))
	if !w.isKeyHeld() {
		t.Error("the approved duplicate does not hold the key")
	}
}

func TestApprovedDuplicateIsNotAdmittedOnceDuplicatesAreRefused(t *testing.T) {
	w := newBillFixture(t)
	w.submitAndClaim(billRequiresDuplicateApproval)
	cmd := w.newBillCommand(rehearsal.Other, billRequiresDuplicateApproval, 5)
	cmd.Admit = false
	duplicate := w.mustDo(w.Approve(rehearsal.Approver, w.mustDo(cmd)))
	w.govern(billHoldsKeyForever)
	wantRefusal(t, w.Do(w.Admit(rehearsal.Other, duplicate)), wire.DuplicateEffect)
}

func TestPolicyControlsDuplicateApproval(t *testing.T) {
	const commit = `permit(principal, action == Action::"commit", resource);`
	w := newBillFixture(t)
	w.mustDo(aggregate.ChangePolicy{Text: commit})
	w.submitAndClaim(billRequiresDuplicateApproval)
	second := w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	if p := w.pendingApproval(second); p.Duplicate.Effect != nil || p.Duplicate.Exposed != nil {
		t.Errorf("an approver who may not observe sees %+v", p.Duplicate)
	}
	w.mustDo(w.Claim(w.mustDo(w.Approve(rehearsal.Approver, second))))
	w.mustDo(aggregate.ChangePolicy{Text: commit + `forbid(principal, action == Action::"request_approval", resource);`})
	wantRefusal(t, w.Do(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)), wire.DuplicateEffect)
}

func TestContradictionEndsUnclaimedDuplicates(t *testing.T) {
	w := newBillFixture(t)
	first := w.submitAndClaim(billRefusesDuplicates)
	w.mustDo(w.Report(first, events.OutcomeNoEffect, nil))
	waiting, admitted := w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 101)), w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
	retractions := w.State.Head().Retractions
	w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
	if w.Do(w.Claim(admitted)).Claimed || w.State.Head().Retractions == retractions {
		t.Fatal("the duplicate was claimed, or no sweep is requested")
	}
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	for _, id := range []events.EffectID{waiting, admitted} {
		if v := w.view(id); v.Reason != events.ReasonDuplicate || v.Retryable {
			t.Errorf("effect = %+v, want it ended as a duplicate and not retryable", v)
		}
	}
}

func TestKeySurvivesCollectionAndEviction(t *testing.T) {
	w := newBillFixture(t)
	first := w.submitAndClaim(billHoldsKeyForever)
	w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
	w.Tick(48 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.openTask("later", time.Hour)
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	snapshot := newMemSnapshot(w.State, stored)
	w.State.Evict(snapshot, 0)

	r := w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5).Request
	r.TaskID = "later"
	second := w.mustDo(rehearsal.PrepareAs(rehearsal.Producer, r))
	if d := w.pendingApproval(second).Duplicate; d == nil || d.EffectID != first || !d.Collected {
		t.Fatalf("duplicate = %+v, want the collected effect %s", d, first)
	}
	for k := range snapshot.all {
		if k.Kind == aggregate.KindBusinessKey {
			snapshot.all[k] = "{}"
			if w.pendingApproval(second).Duplicate != nil {
				t.Error("the key is still in memory")
			}
			snapshot.all[k] = stored[k]
		}
	}
}

func TestLostKeyRecordIsDetected(t *testing.T) {
	w := newBillFixture(t)
	w.submitAndClaim(billRefusesDuplicates)
	damaged := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, value []byte) {
		if k.Kind == aggregate.KindBusinessKey {
			return
		}
		if err := damaged.Load(k, value); err != nil {
			t.Fatal(err)
		}
	})
	if len(w.State.Check()) != 0 || len(damaged.Check()) != 1 {
		t.Errorf("intact: %v; damaged: %v", w.State.Check(), damaged.Check())
	}
}

func TestMissingHistoryRestrictsBusinessKeys(t *testing.T) {
	w := newBillFixture(t)
	// The lost copy of the ledger may have approved this effect.
	w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 101))
	w.Restore(len(w.Entries))
	wantRefusal(t, w.Do(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5)), wire.Unsupported)
	w.mustDo(submitCharge("the service recognizes this one"))
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"}}})
	if !w.isKeyHeld() {
		t.Error("the history_missing effect does not hold its key")
	}
}

func TestRefusalListsPoliciesAndReasons(t *testing.T) {
	const policy = `permit(principal, action, resource);
@id("large") @reason("too large") forbid(principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 50 };
@id("huge") @reason("nobody may approve it") forbid(principal, action == Action::"request_approval", resource) when { context.max_cost.usd_cents > 500 };`
	w := newRetryFixture(t)
	submit := func(amount int) events.EffectID {
		return w.Do(rehearsal.Submit(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"a","amount":%d}`, amount), "run", events.CausalID(fmt.Sprint(amount)))).EffectID
	}
	permitted := w.mustDo(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":99}`, "run", "held"))
	w.mustDo(aggregate.ChangePolicy{Text: policy})
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	forbidden, deny := submit(501), w.Deny(rehearsal.Approver, submit(51))
	deny.Reason = "wrong account"
	denied := w.mustDo(deny)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	for id, want := range map[events.EffectID]*events.Refusal{
		permitted: {Policies: []string{"large"}, Reason: "too large"},
		forbidden: {Policies: []string{"huge", "large"}, Reason: "nobody may approve it; too large"},
		denied:    {Policies: []string{}, Reason: "wrong account"},
		submit(1): nil,
	} {
		if got := w.view(id).Refusal; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// A duplicate must not be resubmitted once evidence shows that the original effect happened after
// all. The resubmission could be the duplicate's first request to reach the service, in which case
// the action would be performed twice.
func TestContradictionStopsResubmissionOfADuplicate(t *testing.T) {
	w := newBillFixture(t)
	first := w.submitAndClaim(billRefusesDuplicates)
	w.mustDo(w.Report(first, events.OutcomeNoEffect, nil))
	second := w.submitAndClaim(billRefusesDuplicates)
	w.mustDo(w.Report(second, events.OutcomeUnknown, nil))
	w.mustDo(w.Start(rehearsal.Operator, second, events.MethodResubmitSameKey))
	w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
	if w.State.Revoked(w.State.Effect(second), w.At) == "" {
		t.Error("a resubmission that was started before the contradiction may still be sent")
	}
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	wantRefusal(t, w.Do(w.Start(rehearsal.Operator, second, events.MethodResubmitSameKey)), wire.DuplicateEffect)
	w.mustDo(w.Start(rehearsal.Operator, second, events.MethodQuery))
}
