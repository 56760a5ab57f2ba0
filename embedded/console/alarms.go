package console

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// contradictedEffects returns the effects with an open contradiction that the user may see. If a
// task is given, it returns only the effects of that task and its descendants.
func (v *userRequest) contradictedEffects(task events.TaskID) (g effectGroup) {
	s, now := v.state(), v.now()
	isTask := func(t *aggregate.Task) bool { return t.ID == task }
	s.EachContradicted(func(e *aggregate.Effect) bool {
		if v.canSee(e) && (task == "" || slices.ContainsFunc(v.taskAndAncestors(e.TaskID()), isTask)) {
			g.add(s.View(e, now))
		}
		return true
	})
	return g
}

// unappliedEffects returns the effects with an open warning about unapplied evidence that the user
// may see. If an effect cannot be read, it returns the effects so far and the error.
func (v *userRequest) unappliedEffects() (g effectGroup, unread *wire.Error) {
	v.state().EachUnapplied(func(u *aggregate.Unapplied) bool {
		if u.Tenant != v.who.Tenant {
			return true
		}
		// The effect may have been collected, so the ledger decides whether the user may see it.
		switch x, refusal := v.getEffect(u.EffectID); {
		case refusal == nil:
			g.add(x)
		case refusal.Code != wire.UnknownEffect && refusal.Code != wire.Forbidden:
			unread = refusal
		}
		return unread == nil
	})
	return g, unread
}
