package console

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The result of an approval must not depend on the speed of the machine.
func init() { sendWaitTimeout = time.Minute }

// If later evidence contradicts an effect's outcome, the console shows the full amount that was
// charged to the task, and no page presents the original outcome as proven.
func TestContradictedOutcomeIsNotShownAsProven(t *testing.T) {
	t.Parallel()
	x := &wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, ContradictionsOpen: 1,
		Charged: events.Amounts{"usd_cents": 700}, Contradicted: []events.Contradicted{{Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"usd_cents": 700}}}}
	if got := words.Units(nil).FormatCost(displayCost(x)); got != "USD 7.00" {
		t.Errorf("the cost is %s", got)
	}
	var counts outcomeTally
	if counts.add(x); counts != (outcomeTally{Contradicted: 1}) || counts.All() != 1 {
		t.Errorf("the tally is %+v", counts)
	}
	if got := newVerdict(wire.EffectReconcile, x, nil); got != (verdict{Words: "contradicted"}) {
		t.Errorf("the verdict is %+v", got)
	}
}

// If the console never sent the request for an effect, the summary reports it as "not attempted"
// rather than as refused by the ledger.
func TestSummaryReportsUnattemptedEffects(t *testing.T) {
	t.Parallel()
	page := newResultsPage("", wire.EffectReconcile, []actionResult{{Effect: &wire.Effect{}, Refusal: errNotAttempted}})
	if page.Summary != "1 not attempted" {
		t.Errorf("the summary is %q", page.Summary)
	}
}
