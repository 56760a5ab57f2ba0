package mcp

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestOnlyToolsWithReplacesAdviseIt(t *testing.T) {
	for _, advice := range []wire.Advice{wire.AdviceNewStep, wire.AdviceRetry, wire.AdviceRepeat, wire.AdviceWait} {
		mismatch := func(replaceable bool) Result {
			return newMismatchResult("pay", &wire.Error{Effect: &wire.Effect{EffectID: "E", Advice: advice, Replaceable: replaceable}})
		}
		r, want := mismatch(true), mismatch(false)
		if !strings.Contains(r.Next, `"replaces": "E"`) || strings.Contains(r.Next, "new step") {
			t.Errorf("%s: next = %q, want a replacement instead of a new step", advice, r.Next)
		}
		r.dropReplacement()
		if r.Next != want.Next || r.Earlier.Next != want.Earlier.Next || r.Earlier.Replaceable {
			t.Errorf("%s: next = %q after %+v, want %q", advice, r.Next, r.Earlier, want.Next)
		}
	}
}
