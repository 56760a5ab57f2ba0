package attention

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

func hasCommand(item Item, command string) bool {
	return slices.ContainsFunc(item.Choices, func(c choice) bool { return c.Command == command })
}

func TestItemsThatShareABudgetStateOneAmountForAll(t *testing.T) {
	for name, c := range map[string]struct {
		other func(*ledger) // leaves 9 cents of work in another item
		want  int           // the number of items that state the amount
	}{
		"another operation": {func(w *ledger) {
			w.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(1).Text, "name: bill", "name: fee", 1))})
			w.do(aggregate.ChangePolicy{Text: `@id("all") permit(principal, action, resource);`})
			w.exceedBudget(0)
			w.Do(rehearsal.Submit(rehearsal.Producer, "fee", `{"account":"a","amount":9}`, "run", "fee"))
		}, 2},
		"another cause": {func(w *ledger) {
			w.do(w.RateLimited(w.do(w.Claim(w.submit(9)))))
			w.exceedBudget(0)
		}, 2},
	} {
		w := newLedger(t)
		c.other(w)
		for range 2 {
			w.steps++
			w.Do(w.request(20))
		}
		w.Tick(2 * aggregate.AttentionGrace)
		items := w.report(Sources{}, &rehearsal.Operator).Items
		if len(items) != c.want {
			t.Fatalf("%s: items = %+v, want %d", name, items, c.want)
		}
		for _, item := range items {
			if got, want := item.Choices[0].Command, "effectd task amend t --budget USD=0.58"; got != want {
				t.Errorf("%s: %s begins with %q, want %q", name, item.Cause, got, want)
			}
		}
	}
}

func TestSeveralUnknownEffectsAreResolvedTogether(t *testing.T) {
	const (
		query    = "effectd reconcile --all --operation bill"
		resubmit = query + " --method resubmit_same_key"
		match    = "effectd match FILE --operation bill --by KIND --key-column NAME --amount-column NAME --settle"
	)
	w := newLedger(t)
	first := w.end(w.submit(9), events.OutcomeUnknown, 0)
	w.Tick(2 * aggregate.AttentionGrace)
	if item := w.item(); hasCommand(item, query) || hasCommand(item, match) {
		t.Errorf("choices = %+v, want those for one effect", item.Choices)
	}
	for range 20 {
		w.end(w.submit(9), events.OutcomeUnknown, 0)
	}
	w.Tick(2 * aggregate.AttentionGrace)
	if item := w.item(); item.Choices[0].Command != query || !hasCommand(item, match) {
		t.Errorf("choices = %+v, want %q first, and %q", item.Choices, query, match)
	}
	canResubmitAll := func() bool {
		item, b := w.item(), &builder{Sources: Sources{Now: w.At}, state: w.State}
		a := b.newAdvice(projector.ConcernGroup{Tenant: item.Tenant, Operation: item.Operation, Cause: item.Cause, Count: item.Count})
		return a.command(sample{}, wire.Remedy{Verb: wire.EffectReconcile, Method: events.MethodResubmitSameKey}) == resubmit
	}
	if !canResubmitAll() {
		t.Errorf("a resubmission names one effect, want %q", resubmit)
	}
	w.do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: first, Reason: "checked"})
	if canResubmitAll() {
		t.Error("a resubmission selects an acknowledged effect, want it to name one of the item")
	}
}

func TestFirstChoiceDoesNotRepeatARefusedRequest(t *testing.T) {
	for _, outcome := range []events.Outcome{events.OutcomeNoEffect, events.OutcomeFailed} {
		w := newLedger(t)
		w.end(w.submit(9), outcome, 0)
		item := w.item()
		if first := item.Choices[0]; first.Verb != wire.EffectSubmit || !first.Replace {
			t.Errorf("%s: first choice = %+v, want the producer's correction", outcome, first)
		}
		if got, want := item.IsRunnable, outcome == events.OutcomeFailed; got != want {
			t.Errorf("%s: remedy = %q, want a retry: %t", outcome, item.Remedy, want)
		}
		w.register(8, "")
		if first := w.item().Choices[0]; first.Verb != wire.EffectRetry {
			t.Errorf("%s: first choice = %+v, want the retry under the newer version", outcome, first)
		}
	}
}

func TestBacklogWithOldSecretsIsSelectedByItsCause(t *testing.T) {
	w := newLedger(t)
	a := groupAdvice{group: projector.ConcernGroup{Operation: "bill", Cause: causeFailing}}
	x := sample{effect: w.State.Effect(w.submit(9))}
	if got, want := a.command(x, wire.Remedy{Verb: wire.EffectRetry}), "effectd retry --operation bill --cause credential_changed"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

func TestDismissalOfUnregisteredNamesStatesWhatElseItSelects(t *testing.T) {
	w := newLedger(t)
	denials := []*wire.Denial{{Tenant: "main", Operation: "bil", Code: wire.UnknownOperation, Time: w.At},
		{Tenant: "main", Operation: "bill", Code: wire.BindingMismatch, Time: w.At}}
	for n, want := range []bool{true, false} {
		item := w.report(Sources{Denials: denials[:n+1]}, &rehearsal.Operator).Items[0]
		if got := strings.Contains(item.Message, onlySilence); got != want {
			t.Errorf("with %d other items, message = %q, want %q in it: %t", n, item.Message, onlySilence, want)
		}
	}
}
