package client

import (
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The advice in a refusal never suggests using a new step if the effect may have happened or could
// still happen.
func TestRefusalAdviceNeverCausesDuplicateEffect(t *testing.T) {
	noOtherStep := regexp.MustCompile(`do not submit (it|the action) under another step`)
	onlyForNewActions := regexp.MustCompile(`only for actions that have not|Do not use another run for|If this is a new action`)
	for code := range wire.Codes() {
		for _, e := range []*wire.Effect{
			{State: wire.StateAdmitted, Advice: wire.AdviceWait},
			{State: wire.StateDispatched, Advice: wire.AdviceWait},
			{State: wire.StateUnknown},
			{State: wire.StateSettled, Outcome: events.OutcomeSucceeded, Advice: wire.AdviceDone},
			{State: wire.StateSettled, Outcome: events.OutcomePartial},
		} {
			if code == wire.BindingMismatch { // the effect belongs to another request
				continue
			}
			if r := newRefusedResult(&wire.Error{Code: code, Effect: e}); r.Again || strings.Contains(r.Next, "new step") || !noOtherStep.MatchString(r.Next) {
				t.Errorf("%s of an effect that is %s: %s", code, e.State, r.Next)
			}
		}
		r := newRefusedResult(&wire.Error{Code: code})
		if r.Next == "" || r.Again == onlyForNewActions.MatchString(r.Next) {
			t.Errorf("%s: again %v: %s", code, r.Again, r.Next)
		}
		if preLookupCodes[code] && code != wire.CapacityExhausted && !strings.Contains(r.Next, "may still have taken effect") {
			t.Errorf("%s does not mention earlier requests: %s", code, r.Next)
		}
	}
	if r := newRefusedResult(&wire.Error{Code: wire.BudgetExceeded, Effect: &wire.Effect{State: wire.StatePermitted, Advice: wire.AdviceRepeat}}); !r.Again || !strings.Contains(r.Next, "same step") {
		t.Errorf("%+v", r)
	}
}
