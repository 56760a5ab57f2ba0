package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

// Of two revisions that are loaded at the same time, the higher one wins in either order.
func TestLowerConfigRevisionCannotUndoHigher(t *testing.T) {
	w := rehearsal.New()
	_, _, matched := w.State.Policy()
	// The lower revision changes the policy after the higher one has compared its file with the log.
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "// 5", ConfigRevision: 5}))
	wantRefusal(t, w.Do(aggregate.ApplyConfig{Revision: 6, Policy: matched}), wire.IllegalTransition)
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy, ConfigRevision: 6}))
	mustSucceed(t, w.Do(aggregate.ApplyConfig{Revision: 6, Policy: matched + 2}))

	limits := rehearsal.Limits
	limits.EffectRecords++
	users := rehearsal.Users()
	for _, revision := range []int64{5, 6} {
		wantRefusal(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "// 5", ConfigRevision: revision}), wire.IllegalTransition)
		wantRefusal(t, w.Do(aggregate.ChangeLimits{Limits: limits, ConfigRevision: revision}), wire.IllegalTransition)
		wantRefusal(t, w.Do(aggregate.ChangeAccess{Users: users[1:], ConfigRevision: revision}), wire.IllegalTransition)
	}
	wantRefusal(t, w.Do(aggregate.ApplyConfig{Revision: 5}), wire.IllegalTransition)
	if got := w.State.Head().ConfigRevision; got != 6 {
		t.Errorf("applied revision = %d, want 6", got)
	}
}
