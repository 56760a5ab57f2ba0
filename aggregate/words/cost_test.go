package words

import (
	"maps"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestSettlementForecast(t *testing.T) {
	type cost = events.Amounts
	unknown := wire.Effect{State: wire.StateUnknown, BusinessKey: "k", MaxCost: cost{"cents": 50, "calls": 1}}
	overrunJob := wire.Effect{State: wire.StateSettled, Advice: wire.AdviceAccepted, Means: events.MeansAccepted, BusinessKey: "k",
		MaxCost: cost{"cents": 50}, Charged: cost{"cents": 70}}
	disputedJob := overrunJob
	disputedJob.Contradicted = []events.Contradicted{{Outcome: events.OutcomeSucceeded}}
	for name, c := range map[string]struct {
		effect       wire.Effect
		outcome      events.Outcome
		stated, want cost
		key          string
		signed       bool
	}{
		"no cost":              {unknown, events.OutcomeFailed, nil, cost{"cents": 50, "calls": 1}, "stays held until", false},
		"one unit is omitted":  {unknown, events.OutcomeFailed, cost{"cents": 0}, cost{"cents": 0, "calls": 1}, "stays held until", true},
		"free failure":         {unknown, events.OutcomeFailed, cost{"cents": 0, "calls": 0}, cost{"cents": 0, "calls": 0}, "is released", true},
		"free partial outcome": {unknown, events.OutcomePartial, cost{"cents": 0, "calls": 0}, cost{"cents": 0, "calls": 0}, "stays held until", true},
		"above the maximum":    {unknown, events.OutcomeSucceeded, cost{"cents": 60}, cost{"cents": 60, "calls": 1}, "stays held", false},
		"no effect":            {unknown, events.OutcomeNoEffect, nil, cost{}, "is released", true},
		"job without a cost":   {overrunJob, events.OutcomeFailed, nil, cost{"cents": 70}, "stays held until", false},
		"job below its charge": {overrunJob, events.OutcomeSucceeded, cost{"cents": 60}, cost{"cents": 60}, "stays held", true},
		"contradicted job":     {disputedJob, events.OutcomeFailed, cost{"cents": 0}, cost{"cents": 0}, "stays held until", true},
	} {
		f := ForecastSettlement(&c.effect, c.outcome, c.stated)
		if !maps.Equal(f.After, c.want) || !strings.HasPrefix(f.Key, c.key) || f.NeedsSignature != c.signed {
			t.Errorf("%s: forecast = %+v, want cost %v, key %q and signature %v", name, f, c.want, c.key, c.signed)
		}
	}
}
