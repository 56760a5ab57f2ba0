package client

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestAcceptedJobReportsItsCompletion(t *testing.T) {
	job := Settled{wire.Effect{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, Completion: &wire.Completion{Outcome: events.OutcomeFailed}}}
	if got := job.String(); got != "succeeded (accepted), completion: failed" {
		t.Error(got)
	}
}

// The summary of a settled effect never hides a contradiction or a correction behind the outcome
// and cost of the settlement.
func TestSummaryShowsCurrentCost(t *testing.T) {
	for want, e := range map[string]wire.Effect{
		"failed, cost cents=500, contradicted by later evidence (succeeded)": {
			Advice: wire.AdviceAskOperator, Outcome: events.OutcomeFailed, Cost: events.Amounts{"cents": 0}, Charged: events.Amounts{"cents": 500},
			Contradicted: []events.Contradicted{{Outcome: events.OutcomeSucceeded}}},
		"succeeded, cost cents=20, corrected by an operator": {
			Advice: wire.AdviceDone, Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"cents": 500}, Charged: events.Amounts{"cents": 20},
			Corrections: make([]wire.Correction, 1)},
		"no_effect, but the step may have taken effect": {Advice: wire.AdviceAskOperator, Outcome: events.OutcomeNoEffect, StepInDoubt: true},
		"no_effect (duplicate_effect)":                  {Advice: wire.AdviceStop, Outcome: events.OutcomeNoEffect, Reason: events.ReasonDuplicate},
	} {
		if got := (Settled{e}).String(); got != want {
			t.Errorf("summary = %q, want %q", got, want)
		}
	}
}
