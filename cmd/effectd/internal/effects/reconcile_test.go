package effects

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/wire"
)

// The node that sent a lost request may never come back, so waiting for its restart is not the only hint.
func TestWaitForANodeNamesTheSettlement(t *testing.T) {
	for node, wantsSettlement := range map[string]bool{"": false, "gone": true} {
		x := wire.Effect{State: wire.StateUnknown, Advice: wire.AdviceAskOperator, Fate: wire.FateUnknown, Verdict: &wire.StepVerdict{
			Query:    &wire.QueryOutlook{At: 1, Node: node},
			Remedies: []wire.Remedy{{Verb: wire.EffectReconcile, After: []wire.Prerequisite{wire.AfterWait}}},
		}}
		for name, hint := range map[string]func(*cli.Env){
			"list": func(e *cli.Env) { e.PrintUnknownListingHint(x) },
			"reconcile --all": func(e *cli.Env) {
				new(ReconcileCmd).printHintForUnknownEffects(e, []reconcileResult{{State: x.State, effect: x}})
			},
		} {
			var out strings.Builder
			hint(&cli.Env{Process: cli.OSProcess{}, Err: &out})
			if got := strings.Contains(out.String(), "effectd settle"); got != wantsSettlement {
				t.Errorf("%s, awaited node %q: hint = %q, want a settlement in it: %v", name, node, &out, wantsSettlement)
			}
		}
	}
}
