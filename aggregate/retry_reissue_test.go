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

func reissue(id events.EffectID) aggregate.RetryByOperator {
	return aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id, Replace: true}
}

func revocation(id events.EffectID) aggregate.Revoke {
	return aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id, Reason: "paid by hand"}
}

// endByPolicy ends an admitted effect under a policy that is then taken back.
func (w *billFixture) endByPolicy(id events.EffectID) events.EffectID {
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return id
}

// register adds the next version of "bill" that has no business key, with some text replaced.
func (w *billFixture) register(oldAndNew ...string) {
	version := w.State.Operation("bill", 0).Contract.Version + rehearsal.BillKinds
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.NewReplacer(oldAndNew...).Replace(rehearsal.Bill(version).Text))})
}

// wantNotReissued checks that the command and the verdict agree on an obstacle.
func (w *billFixture) wantNotReissued(id events.EffectID, obstacle string) {
	w.t.Helper()
	why, d := w.verdict(id).WhyNotReplace(), w.Do(reissue(id))
	if d.Refusal == nil || len(d.Events) > 0 || !strings.Contains(why, obstacle) || !strings.Contains(d.Refusal.Message, why) {
		w.t.Errorf("refusal = %v with %d events, and the verdict says %q; want %q in both, and no events", d.Refusal, len(d.Events), why, obstacle)
	}
}

// Invariant A33.
func TestOperatorReissuesOnlyWorkThatIsStillWanted(t *testing.T) {
	type id = events.EffectID
	decline := func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }
	for name, c := range map[string]struct {
		then      func(*billFixture, id)
		obstacle  string
		hasNewKey bool
	}{
		"declined":        {hasNewKey: true, then: decline},
		"returned":        {hasNewKey: true, then: func(w *billFixture, e id) { w.release(w.end(e, events.OutcomeSucceeded, 9)) }},
		"rejected":        {then: func(w *billFixture, e id) { w.end(e, events.OutcomeNoEffect, -1) }},
		"settled":         {then: func(w *billFixture, e id) { w.mustDo(w.Settle(rehearsal.Operator, w.lose(e), events.OutcomeNoEffect)) }},
		"expired":         {then: func(w *billFixture, e id) { w.expire(e) }},
		"ended by policy": {then: func(w *billFixture, e id) { w.endByPolicy(e) }},
		"before a gap":    {hasNewKey: true, then: func(w *billFixture, e id) { decline(w, e); w.loseHistory() }},
		"waiting":         {obstacle: "would not differ", then: func(*billFixture, id) {}},
		"in flight":       {obstacle: "being sent", then: func(w *billFixture, e id) { w.mustDo(w.Claim(e)) }},
		"unknown":         {obstacle: "may have happened", then: func(w *billFixture, e id) { w.lose(e) }},
		"paid":            {obstacle: "has happened", then: func(w *billFixture, e id) { w.end(e, events.OutcomeSucceeded, 9) }},
		"charged":         {obstacle: "may have happened", then: func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 1) }},
		"revoked":         {obstacle: "revoked", then: func(w *billFixture, e id) { decline(w, e); w.mustDo(revocation(e)) }},
		"withdrawn": {obstacle: "withdrawn", then: func(w *billFixture, e id) {
			decline(w, e)
			wantRefusal(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}), wire.TooLate)
		}},
		"its task was closed": {obstacle: "task was closed", then: func(w *billFixture, e id) {
			decline(w, e)
			w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			first := w.mustDo(invoiceRequest(9, ""))
			if c.then(w, first); c.obstacle != "" {
				w.wantNotReissued(first, c.obstacle)
				return
			}
			if r := w.verdict(first).Remedy(wire.EffectRetry, true); r == nil || len(r.After) > 0 {
				t.Errorf("remedy = %+v, want a reissue without prerequisites", r)
			}
			second := w.mustDo(reissue(first))
			if got := w.view(second).IdempotencyKey != w.view(first).IdempotencyKey; got != c.hasNewKey {
				t.Errorf("new key = %v, want %v", got, c.hasNewKey)
			}
			if d := w.Do(reissue(first)); !d.Repeat || d.EffectID != second {
				t.Errorf("a copy of the request returns %s with repeat = %v, want %s and true", d.EffectID, d.Repeat, second)
			}
			w.wantRepeat(invoiceRequest(9, ""), second)
			w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeSucceeded, 6)
			if v := w.view(first); v.Fate != wire.FateDone || v.Verdict.Attempts != 3 {
				t.Errorf("fate = %s after %d attempts, want done after 3", v.Fate, v.Verdict.Attempts)
			}
		})
	}
}

// Invariant A33.
func TestReissueTakesOnlyAVersionWithTheSameMeaning(t *testing.T) {
	for why, change := range map[string][]string{
		"":                     {"8099/charges\n", "8099/v2/charges\n"},
		"another maximum cost": {"usd_cents: payload.amount", "usd_cents: payload.amount * 2"},
		"another resource":     {"resource: account/", "resource: card/"},
		"another business key": {"expires: 10m", "expires: 10m\nunique: {key: \"${payload.account}\"}"},
		"not accept":           {"amount: {type: integer}", "amount: {type: integer, maximum: 5}"},
		"in another way":       {"expires: 10m", "expires: 10m\npayload: protected"},
	} {
		t.Run(why, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			declined := w.declineInvoice()
			w.register(change...)
			d := w.Do(reissue(declined))
			if isKept := w.view(d.EffectID).Version == w.view(declined).Version; d.Refusal != nil || isKept != (why != "") || !strings.Contains(d.VersionKept, why) {
				t.Errorf("refusal = %v, version kept = %v because %q; want none, and %q", d.Refusal, isKept, d.VersionKept, why)
			}
		})
	}
}

func TestReissueMovesAPausedBacklog(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	waiting := w.mustDo(invoiceRequest(9, ""))
	w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "wrong URL"})
	w.register("8099/charges\n", "8099/v2/charges\n")
	moved := w.mustDo(reissue(waiting))
	if old, v := w.view(waiting), w.view(moved); old.Reason != events.ReasonReissued || v.Version == old.Version || v.HeldBy != wire.HeldByPause {
		t.Errorf("reason = %q, version %d, held by %q; want reissued, the new version and the pause", old.Reason, v.Version, v.HeldBy)
	}
	w.wantNotReissued(moved, "would not differ")
}

func TestReissueNeedsAnotherTaskOnceItsOwnHasExpired(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	declined := w.declineInvoice()
	for id, holder := range map[events.TaskID]aggregate.Caller{"next": rehearsal.Producer, "foreign": rehearsal.Other} {
		open := w.OpenTask(rehearsal.Operator, id, "", usdCents(100), holder)
		open.ExpiresAt = w.At.Add(72 * time.Hour)
		w.mustDo(open)
	}
	w.Tick(25 * time.Hour)
	if r := w.verdict(declined).Remedy(wire.EffectRetry, true); !slices.Equal(r.After, []wire.Prerequisite{wire.AfterTask}) {
		t.Errorf("prerequisites = %v, want a task", r.After)
	}
	c := reissue(declined)
	for _, c.TaskID = range []events.TaskID{"", "foreign"} {
		wantRefusal(t, w.Do(c), wire.IllegalTransition)
	}
	c.TaskID = "next"
	if got := w.view(w.mustDo(c)).TaskID; got != "next" {
		t.Errorf("task = %s, want next", got)
	}
}

func TestRefusedReissueLeavesAWaitingAttempt(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	w.mustDo(w.OpenTask(rehearsal.Operator, "small", "", usdCents(1), rehearsal.Producer))
	c := reissue(w.mustDo(invoiceRequest(9, "")))
	c.TaskID = "small"
	d := w.Do(c)
	if wantRefusal(t, d, wire.BudgetExceeded); len(d.Events) > 0 || w.view(c.EffectID).State != wire.StateAdmitted {
		t.Errorf("%d events, and the attempt is %s; want none, and admitted", len(d.Events), w.view(c.EffectID).State)
	}
}

func TestRefusedReissueMakesNoAttempt(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	w.mustDo(w.OpenTask(rehearsal.Operator, "small", "", usdCents(1), rehearsal.Producer))
	c := reissue(w.declineInvoice())
	c.TaskID = "small"
	d := w.Do(c)
	if wantRefusal(t, d, wire.BudgetExceeded); len(d.Events) > 0 {
		t.Errorf("%d events, want none", len(d.Events))
	}
}

func underAnotherStep(r *wire.PrepareRequest) { r.SealedContext = rehearsal.Sealed("run", "INV-7b") }

// Invariant A33.
func TestOperatorDoesNotSendWhatALaterStepHasRequested(t *testing.T) {
	type id = events.EffectID
	const needsApproval = 9_000
	for name, c := range map[string]struct {
		amount int
		then   func(*billFixture, id)
	}{
		"declined":             {6, func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }},
		"revoked":              {6, func(w *billFixture, e id) { w.mustDo(revocation(e)) }},
		"awaiting an approval": {needsApproval, func(w *billFixture, e id) { w.pendingApproval(e) }},
		"revoked unapproved":   {needsApproval, func(w *billFixture, e id) { w.pendingApproval(e); w.mustDo(revocation(e)) }},
		"revoked unapproved, with its key released": {needsApproval, func(w *billFixture, e id) {
			w.pendingApproval(e)
			release := revocation(e)
			release.ReleaseKey = true
			w.mustDo(release)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHoldsKeyForever)
			throttled := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(9, ""))))))
			later := w.mustDo(invoiceRequest(c.amount, "", underAnotherStep))
			c.then(w, later)
			w.wantNotReissued(throttled, string(later))
			wantRefusal(t, w.Do(retryByOperator(throttled)), wire.IllegalTransition)
		})
	}
}

func TestStepFromBeforeAGapNeedsItsOperationAllowed(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	declined := w.declineInvoice()
	w.Restore(len(w.Entries))
	r := w.verdict(declined).Remedy(wire.EffectRetry, true)
	if !slices.Contains(r.After, wire.AfterAllow) || !slices.Contains(r.Risks, wire.RiskGap) {
		t.Errorf("remedy = %+v, want it to need the owner, and to warn of the gap", r)
	}
	wantRefusal(t, w.Do(reissue(declined)), wire.IllegalTransition)
	w.loseHistory()
	w.mustDo(aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: []string{string(w.view(declined).IdempotencyKey)}})
	w.wantNotReissued(declined, "another effect may have performed")
}

func TestExpiredStepFromBeforeAGapIsNotLeftToARetry(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	id := w.mustDo(invoiceRequest(9, "", func(r *wire.PrepareRequest) { r.ExpiresAt = w.At.Add(time.Minute).String() }))
	w.Tick(time.Hour)
	w.mustDo(aggregate.Sweep{Limit: 1})
	w.wantNotReissued(id, "only the producer can retry it")
	w.loseHistory()
	w.wantNotReissued(id, "revoke the step")
}

func TestDeadEndWithoutABusinessKeyOutlastsTheUpgrade(t *testing.T) {
	for name, end := range map[string]func(*billFixture, events.EffectID){
		"policy": func(w *billFixture, id events.EffectID) { w.endByPolicy(id) },
		"gap":    func(w *billFixture, id events.EffectID) { w.end(id, events.OutcomeFailed, 0); w.loseHistory() },
		"return": func(w *billFixture, id events.EffectID) { w.release(w.end(id, events.OutcomeSucceeded, 9)) },
	} {
		for _, kind := range []int64{billHasNoKey, billHoldsKeyForever} {
			t.Run(fmt.Sprint(name, " ", kind), func(t *testing.T) {
				w := newBillFixtureInFormat(t, 6)
				w.govern(kind)
				id := w.mustDo(invoiceRequest(9, ""))
				end(w, id)
				if w.Upgrade(); name == "return" {
					w.release(id)
				}
				if refusal := w.Do(reissue(id)).Refusal; (refusal != nil) != (kind == billHasNoKey) {
					t.Errorf("refusal = %v, want one only without a business key", refusal)
				}
			})
		}
	}
}

func TestRetryIgnoresOnlyTheLedgersOwnChanges(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	c := retryByOperator(first)
	c.UnchangedSince = w.State.Head().Last
	latest := w.expire(w.throttle(w.throttle(first)))
	undisturbed := w.State

	w.mustDo(dismissal(latest))
	for _, c.Replace = range []bool{false, true} {
		if d := w.Do(c); d.Refusal == nil || *d.Refusal != *wire.StaleReview() {
			t.Errorf("after a dismissal, refusal = %v, want a stale review", d.Refusal)
		}
	}
	input := aggregate.Input{At: w.At, Seq: undisturbed.Seq() + 1}
	if d := undisturbed.Branch().Decide(c, input); d.Refusal != nil {
		t.Errorf("after the ledger's own attempts, refusal = %v, want none", d.Refusal)
	}
}

// Invariant A34.
func TestRevocationOfAnyAttemptClosesTheStep(t *testing.T) {
	type id = events.EffectID
	for name, c := range map[string]struct {
		before, after func(*billFixture, id)
	}{
		"waiting":   {before: func(*billFixture, id) {}},
		"declined":  {before: func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }},
		"withdrawn": {before: func(w *billFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }},
		"undone":    {before: func(w *billFixture, e id) { w.release(w.end(e, events.OutcomeSucceeded, 6)) }},
		"in flight": {func(w *billFixture, e id) { w.mustDo(w.Claim(e)) }, func(w *billFixture, e id) { w.mustDo(w.RateLimited(e)) }},
		"unknown": {func(w *billFixture, e id) { w.lose(e) },
			func(w *billFixture, e id) { w.mustDo(w.Settle(rehearsal.Operator, e, events.OutcomeNoEffect)) }},
		"paid": {func(w *billFixture, e id) { w.end(e, events.OutcomeSucceeded, 6) }, (*billFixture).release},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			first := w.mustDo(invoiceRequest(9, ""))
			second := w.mustDo(invoiceRequest(6, first))
			c.before(w, second)
			if c.after == nil {
				w.mustDo(revocation(first))
			} else {
				wantRefusal(t, w.Do(revocation(first)), wire.TooLate)
				c.after(w, second)
			}
			w.wantUnchanged(invoiceRequest(5, second), wire.BindingMismatch, "revoked")
			w.wantRepeat(withRetry(invoiceRequest(6, "")), second)
			w.wantNotReissued(second, "revoked")
			if v := w.verdict(first); v.Attention != "" || len(v.Remedies) > 0 {
				t.Errorf("verdict = %+v, want neither attention nor remedies", v)
			}
		})
	}
}

func TestCollectedStepIsRevoked(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	declined := w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeFailed, 0)
	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.wantCause(declined, aggregate.Wait{}, "failed")
	c := revocation(first)
	c.RunID, c.CausalID = "run", "INV-7"
	w.mustDo(c)
	if v := w.verdict(first); v.Attention != "" || v.Fate != wire.FateStopped {
		t.Errorf("verdict = %+v, want the step stopped, without attention", v)
	}
}

// Invariant A35.
func TestExpiredPreparationHasOnlyRemediesThatWork(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	prepare := invoiceRequest(9, "")
	prepare.Admit = false
	id := w.expire(w.mustDo(prepare))
	want := []wire.Remedy{{Who: events.RoleProducer, Verb: wire.EffectSubmit, Retry: true}, {Who: events.RoleProducer, Verb: wire.EffectSubmit, Replace: true},
		{Who: events.RoleOperator, Verb: wire.EffectDismiss}, {Who: events.RoleOperator, Verb: wire.PermitRevoke, Permanent: true}}
	if got := w.view(id).Verdict.Remedies; events.DigestOf(got) != events.DigestOf(want) {
		t.Errorf("remedies = %+v, want %+v", got, want)
	}
	w.wantNotReissued(id, "only prepared")
}

// Invariant A35.
func TestWaitingDuplicateIsNotOfferedAVersionThatRefusesIt(t *testing.T) {
	w := newInvoiceFixture(t, billRequiresDuplicateApproval)
	w.pay(billRequiresDuplicateApproval)
	waiting := w.mustDo(invoiceRequest(9, ""))
	w.govern(billHoldsKeyForever)
	wantRefusal(t, w.Do(reissue(waiting)), wire.DuplicateEffect)
	if v := w.verdict(waiting); v.Remedy(wire.EffectRetry, true) != nil || !strings.Contains(v.WhyNotReplace(), "duplicate") {
		t.Errorf("verdict = %+v, want an obstacle to the reissue, and no such remedy", v)
	}
}
