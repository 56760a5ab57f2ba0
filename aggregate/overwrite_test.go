package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestRetryOfUnconditionalWriteMayOverwrite(t *testing.T) {
	for _, tc := range []struct {
		method       string
		precondition events.Raw
		want         bool
	}{{"PUT", nil, true}, {"PUT", events.Raw(`{"etag":"7"}`), false}, {"POST", nil, false}} {
		w := newHoldFixture(t, "")
		text := fmt.Sprintf(heldContract, 2, "precondition: {header: If-Match, from: precondition.etag}")
		w.runAndExpect("", aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(text, "POST", tc.method, 1))})
		submit := w.newSubmitCommand(rehearsal.Producer, "pay", "t", "a")
		submit.Request.Precondition = tc.precondition
		id := w.runAndExpect("", submit).EffectID
		w.runAndExpect("", w.Claim(id))
		report := w.Report(id, events.OutcomeNoEffect, nil)
		report.Result.Reason, report.Result.Evidence.Status = events.ReasonNotSent, 0
		w.runAndExpect("", report)
		for _, replace := range []bool{false, true} {
			remedy := w.State.Verdict(id, aggregate.Conditions{}, w.At).Remedy(wire.EffectRetry, replace)
			if remedy == nil || slices.Contains(remedy.Risks, wire.RiskOverwrite) != tc.want {
				t.Errorf("%s with precondition %s: remedy = %+v, want the risk of overwriting: %t", tc.method, tc.precondition, remedy, tc.want)
			}
		}
	}
}
