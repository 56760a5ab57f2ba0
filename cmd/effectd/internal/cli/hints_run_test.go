package cli

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The views come from the ledger, because the hint depends on the text of its obstacles.
func TestHintsNameNoRemedyThatAFinishedRunPrevents(t *testing.T) {
	t.Parallel()
	for remedy, request := range map[string]func(aggregate.Caller, events.OperationName, string, events.RunID, events.CausalID) aggregate.Prepare{
		"raise the budget": rehearsal.Submit, "its producer admits it": rehearsal.Prepare,
	} {
		w := rehearsal.New()
		w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(4)})
		w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": 1}}))
		id := w.Do(request(rehearsal.Producer, "bill", `{"account":"a","amount":9}`, "run", "s")).EffectID
		hints := func() (effect, mismatch string) {
			other := w.Do(request(rehearsal.Producer, "bill", `{"account":"a","amount":8}`, "run", "s"))
			return new(Env).EffectHint(w.State.View(w.State.Effect(id), w.At)), describeMismatch(other.Refusal.Mismatch)
		}
		if effect, mismatch := hints(); !strings.Contains(effect, remedy) || !strings.Contains(mismatch, "--replace") {
			t.Errorf("hints in an open run = %q and %q, want %q and --replace", effect, mismatch, remedy)
		}
		if d := w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: "application_failed"}); d.Refusal != nil {
			t.Fatalf("finishing the run: %v", d.Refusal)
		}
		effect, mismatch := hints()
		if !strings.Contains(effect, "never be sent") || strings.Contains(effect, remedy) {
			t.Errorf("hint = %q, want that the effect is never sent, and not %q", effect, remedy)
		}
		if strings.Contains(mismatch, "--replace") {
			t.Errorf("hint for another payload = %q, want no --replace", mismatch)
		}
	}
}

func TestSuggestedCorrectionStopsRequestThatCannotBeReplaced(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(4)})
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": 100}}))
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":9}`, "run", "s")).EffectID
	if d := w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: "application_failed"}); d.Refusal != nil {
		t.Fatalf("finishing the run: %v", d.Refusal)
	}
	other := rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":8}`, "run", "s")
	if got, want := describeMismatch(w.Do(other).Refusal.Mismatch), "--replace, which may still stop it"; !strings.Contains(got, want) {
		t.Fatalf("hint = %q, want %q", got, want)
	}
	other.Replaces = id
	w.Do(other)
	if got := w.State.View(w.State.Effect(id), w.At); got.Fate != wire.FateSuperseded {
		t.Errorf("the fate after the suggested correction is %q, want %q", got.Fate, wire.FateSuperseded)
	}
}
