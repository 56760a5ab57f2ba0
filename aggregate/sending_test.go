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

func (w retryFixture) wantAdvice(id events.EffectID, want wire.Advice) {
	w.t.Helper()
	if got := w.view(id).Advice; got != want {
		w.t.Errorf("advice = %q, want %q", got, want)
	}
}

func (w retryFixture) wantUnknown(id events.EffectID) {
	w.t.Helper()
	if v := w.view(id); v.State != wire.StateUnknown || v.Fate != wire.FateUnknown || v.Replaceable {
		w.t.Errorf("state = %s, fate = %s, replaceable = %v; want unknown, unknown and false", v.State, v.Fate, v.Replaceable)
	}
}

// lose claims an admitted effect, and reports that the response was lost.
func (w retryFixture) lose(id events.EffectID) events.EffectID {
	w.t.Helper()
	return w.mustDo(w.Report(w.mustDo(w.Claim(id)), events.OutcomeUnknown, nil))
}

// wantResubmission checks the hint in the view and the decision, which must agree. An empty code
// means that the resubmission is allowed.
func (w retryFixture) wantResubmission(id events.EffectID, want wire.Code) {
	w.t.Helper()
	if got := w.view(id).Resubmittable; got != (want == "") {
		w.t.Errorf("resubmittable = %v, want %v", got, want == "")
	}
	var got wire.Code
	if d := w.State.Branch().Decide(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey), aggregate.Input{At: w.At}); d.Refusal != nil {
		got = d.Refusal.Code
	}
	if got != want {
		w.t.Errorf("the resubmission is refused with %q, want %q", got, want)
	}
}

func (w retryFixture) addCommittee() {
	w.mustDo(aggregate.ChangeAccess{Users: append(rehearsal.Users(), rehearsal.Committee()...)})
}

func TestResubmissionNeedsItsApprovers(t *testing.T) {
	const two = rehearsal.ApproveAll + `@approvals("2") @approvers("finance") forbid(principal, action == Action::"commit", resource);`
	without := func(c aggregate.Caller) aggregate.Command {
		return aggregate.ChangeAccess{Users: slices.DeleteFunc(append(rehearsal.Users(), rehearsal.Committee()...),
			func(u events.User) bool { return u.Principal == c.Principal })}
	}
	for name, change := range map[string]aggregate.Command{
		"the first approver is removed": without(rehearsal.Ann),
		"the last approver is removed":  without(rehearsal.Ben),
		"more approvals are needed":     aggregate.ChangePolicy{Text: strings.Replace(two, `"2"`, `"3"`, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRetryFixture(t)
			w.addCommittee()
			w.mustDo(aggregate.ChangePolicy{Text: two})
			id := w.submit()
			w.mustDo(w.Approve(rehearsal.Ann, id))
			w.lose(w.mustDo(w.Approve(rehearsal.Ben, id)))
			w.Tick(time.Hour) // the permit may have expired
			w.wantResubmission(id, "")
			w.mustDo(change)
			w.wantResubmission(id, wire.PolicyDenied)
		})
	}
}

func TestReplacedEffectIsNotResubmitted(t *testing.T) {
	w := newBillFixture(t)
	first := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)))
	held := w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)
	held.Admit = false
	second := w.mustDo(held)
	w.wantResubmission(first, "")
	w.mustDo(w.Approve(rehearsal.Approver, second))
	w.wantResubmission(first, wire.DuplicateEffect)
	w.lose(w.mustDo(w.Admit(rehearsal.Producer, second)))
	w.wantResubmission(first, wire.DuplicateEffect)
	w.wantResubmission(second, "")
	w.mustDo(w.Settle(rehearsal.Operator, second, events.OutcomeNoEffect))
	w.wantResubmission(first, "")
}

func TestContradictedStepIsNotResubmitted(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	second := w.lose(w.submit())
	w.mustDo(w.Report(first, events.OutcomeSucceeded, nil))
	w.wantResubmission(second, wire.Revoked)
}

// In the lost history, the effect was settled as not having happened, and paid under a new step.
func TestEffectBeforeGapIsNotResubmitted(t *testing.T) {
	w := newBillFixture(t)
	id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billHoldsKeyForever, 5)))
	w.wantResubmission(id, "")
	backup := len(w.Entries)
	w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
	w.submitAndClaim(billHoldsKeyForever)
	w.Restore(backup)
	w.wantResubmission(id, wire.ReconciliationUnsupported)
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"bill"}}})
	w.wantResubmission(id, wire.ReconciliationUnsupported)
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
}

// The service's records say nothing about a request that is still on its way.
func TestOnlySuccessIsSettledDuringResubmission(t *testing.T) {
	w := newRetryFixture(t)
	id := w.lose(w.submit())
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	for _, outcome := range []events.Outcome{events.OutcomeNoEffect, events.OutcomeFailed, events.OutcomePartial} {
		wantRefusal(t, w.Do(w.Settle(rehearsal.Operator, id, outcome)), wire.AttemptInProgress)
	}
	w.mustDo(w.End(id, events.OutcomeUnknown, false))
	w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
}

// A settlement ends the attempt, but cannot recall its request. That holds for an operator's
// settlement, and for each late result of the original send.
func TestKeyIsNotReleasedDuringResubmission(t *testing.T) {
	for _, late := range []events.Outcome{"", events.OutcomeNoEffect, events.OutcomeFailed, events.OutcomeSucceeded} {
		t.Run("late="+string(late), func(t *testing.T) {
			w := newBillFixture(t)
			id := w.submitAndClaim(billHoldsKeyForever)
			w.Tick(5 * time.Minute)
			w.mustDo(aggregate.Sweep{Limit: 10})
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			if late == "" {
				w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
			} else {
				w.mustDo(w.Report(id, late, nil))
			}
			nothing := usdCents(0)
			wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, nothing, true)), wire.AttemptInProgress)
			w.mustDo(w.Correct(rehearsal.Operator, id, nothing, false))
			w.Tick(aggregate.DefaultAttemptDeadline)
			w.mustDo(w.Correct(rehearsal.Operator, id, nothing, true))
		})
	}
}

func TestInterruptedResubmissionIsAwaited(t *testing.T) {
	w := newRetryFixture(t)
	id := w.lose(w.mustDo(submitCharge("step")))
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t", Reason: "enough"})
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	if w.State.Effect(id).Running() != nil {
		t.Fatal("the attempt is running, want it to be interrupted")
	}
	wantRefusal(t, w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect)), wire.AttemptInProgress)
	w.Tick(aggregate.DefaultAttemptDeadline)
	w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
}

func TestGapRestrictsOnlyOlderEffects(t *testing.T) {
	for format := 2; format <= events.NewestLogFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			w := retryFixture{rehearsal.Reenact(t, format), t}
			older := w.lose(w.mustDo(submitCharge("older")))
			w.Restore(len(w.Entries))
			w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"charge"}}})
			w.Upgrade()
			w.wantResubmission(older, wire.ReconciliationUnsupported)
			w.wantResubmission(w.lose(w.mustDo(submitCharge("newer"))), "")
		})
	}
}

// The lost history may have resubmitted the effect just before the query.
func TestNotFoundAfterGapWaitsForKeyToExpire(t *testing.T) {
	w := newRetryFixture(t)
	id := w.lose(w.submit())
	w.Restore(len(w.Entries))
	for wait, want := range []wire.State{wire.StateUnknown, wire.StateSettled} {
		w.Tick(time.Hour + time.Duration(wait)*24*time.Hour)
		w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
		w.mustDo(w.End(id, events.OutcomeUnknown, true))
		if got := w.State.Effect(id).State; got != want {
			t.Fatalf("after %d days, the effect is %s, want %s", wait, got, want)
		}
	}
}

// The lost history may have contradicted the payment that a refund relies on.
func TestConditionsBlockOperationAfterGap(t *testing.T) {
	w := newRetryFixture(t)
	withoutKey := strings.Replace(rehearsal.Refund().Text, `unique: {key: "${payload.charge}"}`, "", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(withoutKey)})
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	paid := w.mustDo(w.Report(w.mustDo(w.Claim(w.submit())), events.OutcomeSucceeded, nil))
	w.Restore(len(w.Entries))
	wantRefusal(t, w.Do(rehearsal.SubmitRefund(paid, 1, "first")), wire.Unsupported)
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"refund"}}})
	w.mustDo(rehearsal.SubmitRefund(paid, 1, "first"))
}

func TestReviewOfLostHistoryIsStale(t *testing.T) {
	w := newRetryFixture(t)
	id := w.lose(w.submit())
	backup := len(w.Entries)
	for range 5 {
		w.Restart()
	}
	settle := w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect)
	settle.UnchangedSince = w.view(id).Position
	w.Restore(backup)
	for range 10 { // the log grows past the reviewed position
		wantRefusal(t, w.Do(settle), wire.RevisionMismatch)
		w.Restart()
	}
}

func TestNewestKeyGovernsEveryVersion(t *testing.T) {
	w := newBillFixture(t)
	bill := func() aggregate.Prepare { return w.newBillCommand(rehearsal.Producer, billHasNoKey, 5) }
	limited := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(bill())))))
	held := bill()
	held.Admit = false
	permitted, admitted, unknown := w.mustDo(held), w.mustDo(bill()), w.lose(w.mustDo(bill()))

	w.govern(billHoldsKeyForever)
	wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, permitted)), wire.OperationRetired)
	if w.Do(w.Claim(admitted)).Claimed || w.view(admitted).Reason != events.ReasonKeyOutdated {
		t.Errorf("an effect without a key has the reason %q at its claim, want %q", w.view(admitted).Reason, events.ReasonKeyOutdated)
	}
	w.wantResubmission(unknown, wire.OperationRetired)
	w.wantAdvice(limited, wire.AdviceRetry)

	w.mustDo(w.Report(w.submitAndClaim(billHoldsKeyForever), events.OutcomeSucceeded, nil))
	w.wantAdvice(limited, wire.AdviceStop)
	w.wantResubmission(unknown, wire.DuplicateEffect)
	wantRefusal(t, w.Do(rehearsal.Retry(w.State.Effect(limited), "t")), wire.DuplicateEffect)
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, billHasNoKey, 5)), wire.DuplicateEffect)
}

func TestChangedKeyEndsUnclaimedEffects(t *testing.T) {
	w := newBillFixture(t)
	admitted := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
	w.govern(billHoldsKeyForever)
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	w.wantAdvice(admitted, wire.AdviceWait)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(9).Text, `key: "account/`, `key: "card/`, 1))})
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	if got := w.view(admitted).Reason; got != events.ReasonKeyOutdated {
		t.Errorf("reason = %q, want %q", got, events.ReasonKeyOutdated)
	}
}

func TestKeyCannotReadFieldsThatAVersionHides(t *testing.T) {
	w := newBillFixture(t)
	hiding := strings.NewReplacer("exposes: [account, amount]", "exposes: [amount]", "account/${payload.account}", "account")
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(hiding.Replace(rehearsal.Bill(billHasNoKey).Text))})
	w.govern(billRefusesDuplicates)
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, billHasNoKey, 5)), wire.InputSchemaViolation)
}

func TestDuplicateNeedsEveryHolderNamed(t *testing.T) {
	for _, admit := range []bool{true, false} {
		w := newBillFixture(t)
		first := w.submitAndClaim(billRequiresDuplicateApproval)
		duplicate := func() events.EffectID {
			cmd := w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)
			cmd.Admit = admit
			return w.mustDo(cmd)
		}
		second, third := duplicate(), duplicate()
		stale := w.Approve(rehearsal.Approver, third)
		w.mustDo(w.Approve(rehearsal.Approver, second))
		if !admit {
			w.mustDo(stale)
			w.mustDo(w.Admit(rehearsal.Producer, second))
			wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, third)), wire.DuplicateEffect)
			continue
		}
		wantRefusal(t, w.Do(stale), wire.ApprovalInvalid)
		if got, want := w.pendingApproval(third).Lifts.Holders, []events.EffectID{first, second}; !slices.Equal(got, want) {
			t.Errorf("holders = %v, want %v", got, want)
		}
		w.mustDo(w.Claim(w.mustDo(w.Approve(rehearsal.Approver, third))))
	}
}

func TestKeyNamesWhoMayLiftIt(t *testing.T) {
	w := newBillFixture(t)
	w.addCommittee()
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(2).Text, "duplicate: approval",
		"duplicate: approval, approvers: finance, approvals: 2", 1))})
	w.submitAndClaim(billRequiresDuplicateApproval)
	id := w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))
	lifts := w.State.Pending(rehearsal.Ann, w.State.Effect(id), w.At).Lifts
	signed := w.Signed(rehearsal.Cal, id, "approve", func(s map[string]any) { s["lifts"] = lifts })
	wantRefusal(t, w.Do(aggregate.Approve{Caller: rehearsal.Cal, EffectID: id, Signed: signed}), wire.Forbidden)
	if got := w.view(w.mustDo(w.Approve(rehearsal.Ann, id))).State; got != wire.StatePrepared {
		t.Errorf("state after one approval = %q, want prepared", got)
	}
	if got := w.view(w.mustDo(w.Approve(rehearsal.Ben, id))).State; got != wire.StateAdmitted {
		t.Errorf("state after two approvals = %q, want admitted", got)
	}
}

func TestRevokingRetryableAttemptEndsTheStep(t *testing.T) {
	for want, end := range map[wire.Advice]func(events.EffectID) aggregate.Command{
		wire.AdviceStop: func(id events.EffectID) aggregate.Command {
			return aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id}
		},
		wire.AdviceNewStep: func(id events.EffectID) aggregate.Command {
			return aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}
		},
	} {
		w := newRetryFixture(t)
		first, second := w.addRateLimitedAttempt(), w.addRateLimitedAttempt()
		if d := w.Do(end(first)); d.Refusal != nil || d.EffectID != second {
			t.Errorf("ending the first attempt: refusal = %v for effect %s, want the latest attempt to be ended", d.Refusal, d.EffectID)
		}
		if d := w.Do(end(second)); !d.Repeat || d.Refusal != nil {
			t.Errorf("second request: repeat = %v, refusal = %v; want a repeat", d.Repeat, d.Refusal)
		}
		w.wantRepeat(withRetry(submitCharge("pay")), second)
		w.wantAdvice(second, want)
	}
}

func TestRemovedHolderCannotCloseItsSubtask(t *testing.T) {
	s := newTaskFixture(t)
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, "child", "t", usdCents(100), rehearsal.Other)))
	mustSucceed(t, s.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Holders: []events.Actor{"main/other"}}))
	wantRefusal(t, s.Do(aggregate.CloseTask{Caller: rehearsal.Producer, TaskID: "child"}), wire.UnknownTask)
	if s.State.MaySeeTask(rehearsal.Producer, s.State.Task("main", "child")) {
		t.Error("the removed holder can still read the subtask")
	}
}

func TestNotFoundIsJudgedAtTheStartOfTheQuery(t *testing.T) {
	w := newRetryFixture(t)
	id := w.lose(w.submit())
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
	w.Tick(10 * time.Second) // the response is slower than the settling window
	if got := w.view(w.mustDo(w.End(id, "", true))).State; got != wire.StateUnknown {
		t.Errorf("state = %q, want unknown", got)
	}
}

func TestTokenIsRecordedAndBindsAdmission(t *testing.T) {
	w := newRetryFixture(t)
	add := newAddTokenCommand(w.World, rehearsal.Producer, "secret", 0)
	w.mustDo(add)
	held := submitCharge("held")
	held.Admit, held.TokenID = false, add.Token.ID
	id := w.mustDo(held)
	if got := w.State.Effect(id).Prepared.Context.Auth; got.Source != "token" || got.Strength != "bearer" || got.TokenID != add.Token.ID {
		t.Errorf("auth = %+v, want the bearer token %s", got, add.Token.ID)
	}
	if got := w.view(w.mustDo(submitCharge("held"))).State; got != wire.StatePermitted {
		t.Errorf("state after a submit with an nkey = %q, want permitted", got)
	}
	wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, id)), wire.EffectContextMismatch)

	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.Policy + `forbid(principal, action, resource) when { context.auth.source == "token" };`})
	byToken := submitCharge("by token")
	byToken.TokenID = add.Token.ID
	wantRefusal(t, w.Do(w.State.Evaluate(byToken)), wire.PolicyDenied)
	w.mustDo(submitCharge("by key"))
	w.mustDo(aggregate.RemoveToken{User: add.Token.User, ID: add.Token.ID})
	byToken = submitCharge("by revoked token")
	byToken.TokenID = add.Token.ID
	wantRefusal(t, w.Do(byToken), wire.Unauthenticated)
}

// Log format 3 records every caller as an nkey, so the source of its effects proves nothing.
func TestEffectPreparedBeforeUpgradeIsAdmittedWithToken(t *testing.T) {
	w := retryFixture{rehearsal.Reenact(t, 3), t}
	add := newAddTokenCommand(w.World, rehearsal.Producer, "secret", 0)
	w.mustDo(add)
	held := submitCharge("held")
	held.Admit, held.TokenID = false, add.Token.ID
	admit := w.Admit(rehearsal.Producer, w.mustDo(held))
	w.Upgrade()
	admit.TokenID = add.Token.ID
	w.mustDo(admit)
	checkAuditAndDigest(t, w.World)
}
