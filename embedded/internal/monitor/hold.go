package monitor

import (
	"cmp"
	"context"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// holdFinding reports effects that wait because of `hold_after`. It has no alert of its own, because
// EffectdOperationFails and EffectdNothingSent fire if the hold lasts.
func (v *View) holdFinding(r Reader, held wire.Held) Finding {
	advice := cmp.Or(held.Detail, fmt.Sprintf("%s shows which work fails; an operator can send them now with %s, but %s",
		attentionCommand, hint.New("resume", "--operation %s", held.Operation), words.ResumeRisk))
	sender := "operation " + string(held.Operation)
	if held.OlderVersion {
		sender = "an older version of " + sender
	} else if !v.State.HoldOf(held.Operation).InForce() {
		sender = "a task or a resource of " + sender
	}
	return Finding{Tenant: r.user.Tenant, ID: "sends_held", Operation: held.Operation, Warning: true, Listed: true,
		Message: fmt.Sprintf("the latest sends of %s failed, so its effects are held and may expire; %s; %s", sender, words.DuringHold, advice)}
}

// failsAlone returns the predicate of [View.FailsAlone].
func (v *View) failsAlone() func(*aggregate.Effect) bool {
	if v.FailsAlone == nil {
		return func(*aggregate.Effect) bool { return false }
	}
	return v.FailsAlone(context.Background(), v.State)
}

// countHeldEffects counts each operation's admitted effects that a hold applies to.
func (v *View) countHeldEffects() map[events.OperationName]int64 {
	var reported map[events.OperationName]int64
	if v.CountFailing != nil {
		reported = v.CountFailing()
	}
	if len(v.State.Head().Holds) == 0 {
		return reported
	}
	counts := map[events.OperationName]int64{}
	v.State.EachCohort(func(c aggregate.Cohort) bool {
		if v.State.IsHeld(c.Effect) {
			counts[c.Effect.Operation()] += c.Count
		}
		return true
	})
	for name, n := range reported {
		counts[name] = max(counts[name], n)
	}
	return counts
}
