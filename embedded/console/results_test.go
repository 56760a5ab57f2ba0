package console

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A contradicted effect shows the full amount charged to its task, and no page presents the
// effect's first outcome as proven.
func TestContradictedEffect(t *testing.T) {
	t.Parallel()
	x := &wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect,
		Contradicted: []events.Contradicted{{Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"usd_cents": 700}}}}
	if got := formatAmounts(nil, displayCost(x)); got != "USD 7.00" {
		t.Errorf("the cost is %s", got)
	}
	var counts outcomeTally
	if counts.add(x); counts != (outcomeTally{Contradicted: 1}) || counts.All() != 1 {
		t.Errorf("the tally is %+v", counts)
	}
	if got := verdictOf(wire.EffectReconcile, x, nil); got != (verdict{Words: "contradicted"}) {
		t.Errorf("the verdict is %+v", got)
	}
}

// The summary does not blame the ledger for a request that the console never sent.
func TestResultsOfUnattemptedEffects(t *testing.T) {
	t.Parallel()
	page := newResultsPage("", wire.EffectReconcile, []actionResult{{Effect: &wire.Effect{}, Refusal: errNotAttempted}})
	if page.Summary != "1 not attempted" {
		t.Errorf("the summary is %q", page.Summary)
	}
}
