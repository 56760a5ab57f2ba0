package wire

import (
	"testing"

	"github.com/effectd/effectd/events"
)

func TestEveryUnitThatWasCorrectedToZeroMustBeStated(t *testing.T) {
	type cost = events.Amounts
	for name, c := range map[string]struct {
		corrected, charged, stated cost
		want                       string
	}{
		"another unit is stated":    {cost{"cents": 0}, cost{}, cost{"fees": 0}, "cost.cents"},
		"another unit is charged":   {cost{"cents": 0}, cost{"fees": 3}, nil, "cost.cents"},
		"the unit is stated":        {cost{"cents": 0}, cost{}, cost{"cents": 0}, ""},
		"the unit is charged again": {cost{"cents": 0}, cost{"cents": 20}, nil, ""},
		"the unit has no maximum":   {cost{"fees": 0}, cost{"cents": 50}, nil, ""},
	} {
		job := Effect{Operation: "pay", State: StateSettled, Advice: AdviceAccepted, Means: events.MeansAccepted, MaxCost: cost{"cents": 50, "fees": 0},
			Charged: c.charged, Corrections: []Correction{{Cost: c.corrected}}}
		var got string
		if refusal := job.CheckOmittedCost(events.OutcomeFailed, c.stated); refusal != nil {
			got = refusal.Field
		}
		if got != c.want {
			t.Errorf("%s: the refusal concerns %q, want %q", name, got, c.want)
		}
	}
}
