package aggregate_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The ledger accepts every remedy that has no prerequisite, and refuses what an obstacle rules out (invariant A35).
func TestRemediesAreNotRefused(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New(), Pick: newUniformPicker(t)}
		w.Calm = w.Pick(4) > 0
		v := &verdictChecker{World: w.World, seen: seen, requests: map[events.EffectID]aggregate.Prepare{}}
		for range 400 {
			commands, scope := []aggregate.Command{w.Retrying()}, wire.PauseScope{Operation: "charge"}
			switch n := w.Pick(200); {
			case n == 0:
				w.Restore(len(w.Entries))
				continue
			case n == 1:
				commands[0] = aggregate.Pause{Caller: rehearsal.Operator, Scope: scope, Reason: "an incident"}
			case n < 8:
				commands[0] = aggregate.Resume{Caller: rehearsal.Operator, Scope: scope}
			case n < 140:
				commands, decisions := w.Step()
				v.noteRequests(commands, decisions)
				v.checkSomeStep(t, w.Pick)
				continue
			}
			v.noteRequests(commands, w.Batch(commands...))
		}
	})
	for _, name := range []string{"effect.retry", "effect.retry replace", "effect.submit", "effect.submit replace", "permit.revoke", "effect.dismiss", "effect.settle"} {
		if seen[name] == 0 {
			t.Errorf("no verdict had the remedy %s, want some: %v", name, seen)
		}
	}
}

// verdictChecker tries the remedies of a step on copies of a world.
type verdictChecker struct {
	*rehearsal.World
	seen     map[string]int
	attempts []*aggregate.Effect                   // as they were when they were prepared
	requests map[events.EffectID]aggregate.Prepare // the producer's request for each attempt
}

func (v *verdictChecker) noteRequests(commands []aggregate.Command, decisions []aggregate.Decision) {
	for i, d := range decisions {
		for _, ev := range d.Events {
			p, isNew := ev.Data.(events.Prepared)
			if !isNew {
				continue
			}
			request, isProducers := commands[i].(aggregate.Prepare)
			if !isProducers {
				request = v.requests[p.Binding.Retry.Previous]
			}
			v.requests[ev.EffectID], v.attempts = request, append(v.attempts, v.State.Effect(ev.EffectID))
		}
	}
}

func (v *verdictChecker) checkSomeStep(t *rapid.T, pick func(int) int) {
	if len(v.attempts) == 0 {
		return
	}
	named := v.attempts[len(v.attempts)-1-pick(1+pick(len(v.attempts)))]
	if _, hasOperator := v.State.User(aggregate.Caller{Tenant: named.Tenant, Principal: "operator"}.Actor()); !hasOperator {
		return // the walk has removed that user
	}
	verdict := v.State.Verdict(named.ID, aggregate.Conditions{}, v.At.Add(time.Millisecond)) // when the next command is decided
	for _, r := range verdict.Remedies {
		hasNoApprover := r.Who == events.RoleApprover && named.Tenant != rehearsal.Approver.Tenant
		if len(r.After) > 0 || hasNoApprover {
			continue
		}
		name := string(r.Verb)
		if r.Replace {
			name += " replace"
		}
		v.seen[name]++
		if d := v.try(named, verdict, r); d.Refusal != nil {
			t.Fatalf("the remedy %+v was refused with %q, want it accepted; %s", r, d.Refusal, v.describe(verdict))
		}
	}
	for _, o := range verdict.Obstacles {
		if o.UnlessTask && verdict.Remedy(wire.EffectRetry, false) != nil {
			continue // the request is decided as one without `replace`
		}
		request := wire.Remedy{Verb: o.Verb, Replace: o.Replace}
		if alarm := verdict.Remedy(wire.EffectAcknowledge, false); alarm != nil && o.Verb == wire.EffectDismiss {
			request.EffectID = alarm.EffectID // the attempt that needs attention
		}
		if d := v.try(named, verdict, request); d.Refusal == nil && len(d.Events) > 0 {
			t.Fatalf("the request was accepted, want it refused for the obstacle %+v; %s", o, v.describe(verdict))
		}
	}
}

func (v *verdictChecker) describe(verdict *wire.StepVerdict) string {
	e := v.State.Effect(verdict.Latest)
	if e == nil {
		return fmt.Sprintf("the attempt has been collected, and the verdict is %+v", *verdict)
	}
	view := v.State.View(e, v.At)
	return fmt.Sprintf("%s of %s is %s (%s %s) with the advice %s, and the verdict is %+v", view.CausalID, view.Operation, view.State, view.Outcome, view.Reason, view.Advice, *verdict)
}

// try decides a remedy without changing the world.
func (v *verdictChecker) try(named *aggregate.Effect, verdict *wire.StepVerdict, r wire.Remedy) aggregate.Decision {
	trial := *v.World
	trial.Entries = slices.Clip(trial.Entries)
	return trial.Do(v.commandFor(named, verdict, r))
}

func (v *verdictChecker) commandFor(named *aggregate.Effect, verdict *wire.StepVerdict, r wire.Remedy) aggregate.Command {
	id, operator := verdict.Latest, aggregate.Caller{Tenant: named.Tenant, Principal: "operator"}
	if r.EffectID != "" {
		id = r.EffectID
	}
	switch r.Verb {
	case wire.EffectRetry:
		return aggregate.RetryByOperator{Caller: operator, EffectID: id, Replace: r.Replace}
	case wire.PermitRevoke:
		return aggregate.Revoke{Caller: operator, EffectID: named.ID, RunID: named.Prepared.Context.RunID, CausalID: named.Prepared.Context.CausalID}
	case wire.EffectDismiss:
		return aggregate.Dismiss{Caller: operator, EffectID: id, Reason: "obsolete"}
	case wire.EffectAcknowledge:
		return aggregate.Acknowledge{Caller: operator, EffectID: id, Reason: "seen"}
	case wire.EffectReconcile:
		return v.Start(operator, id, r.Method)
	case wire.EffectSettle:
		if r.NeedsCost {
			cost := maps.Clone(v.State.Effect(id).Prepared.Binding.MaxCost)
			delete(cost, aggregate.UnitEffects)
			return v.SettleAt(operator, id, events.OutcomeSucceeded, cost)
		}
		return v.Settle(operator, id, events.OutcomeSucceeded)
	case wire.EffectCorrect:
		free := events.Amounts{}
		for _, spent := range v.State.Effect(id).Spending() {
			free[spent.Unit] = 0
		}
		for unit := range v.State.Effect(id).Prepared.Binding.MaxCost {
			free[unit] = 0
		}
		delete(free, aggregate.UnitEffects)
		if r.JobFinished {
			return v.FinishJob(operator, id, free, r.ReleaseKey)
		}
		return v.Correct(operator, id, free, r.ReleaseKey)
	case wire.LedgerResume:
		return aggregate.Resume{Caller: operator, Scope: *r.Pause}
	case wire.PermitApprove:
		return v.Approve(rehearsal.Approver, id)
	case wire.EffectSubmit:
		return v.submission(v.State.Effect(id), r)
	default:
		panic("the test has no command for the remedy " + r.Verb)
	}
}

func (v *verdictChecker) submission(e *aggregate.Effect, r wire.Remedy) aggregate.Prepare {
	c := rehearsal.Retry(e, e.TaskID())
	switch {
	case r.Replace:
		c.Retry, c.Replaces = false, e.ID
	case !r.Retry:
		c = v.requests[e.ID]
		c.Admit, c.Queued, c.ReceivedAt, c.TokenID = true, 0, 0, ""
	}
	return c
}

// The late result says nothing about the resubmission, so only the service's records can end the doubt.
func TestLateResultAfterResubmissionHasTheRemedyOfARelease(t *testing.T) {
	for _, outcome := range []events.Outcome{events.OutcomeNoEffect, events.OutcomeFailed} {
		for _, kind := range []int64{billHoldsKeyForever, billHasNoKey} {
			w := newBillFixture(t)
			id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, kind, 5)))
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			w.report(id, outcome, "", 0)
			release := func() *wire.Remedy {
				return w.State.Verdict(id, aggregate.Conditions{}, w.At).Remedy(wire.EffectCorrect, false)
			}
			if r := release(); r != nil {
				t.Errorf("%s: remedy = %+v, want no release while the resubmission can arrive", outcome, r)
			}
			w.Tick(time.Minute)
			hasKey := kind != billHasNoKey
			if r := release(); (r != nil) != hasKey || hasKey && !(r.ReleaseKey && slices.Contains(r.After, wire.AfterProof)) {
				t.Errorf("%s: remedy = %+v, want a release after proof only with a business key (has one: %t)", outcome, r, hasKey)
			}
			w.release(id)
			if d := w.Do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id, Replace: true}); (d.Refusal == nil) != hasKey {
				t.Errorf("%s: refusal = %v, want a reissue only with a business key (has one: %t)", outcome, d.Refusal, hasKey)
			}
		}
	}
}
