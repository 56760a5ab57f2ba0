package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The subject in a request's sealed context is visible both to the policy and to the audit. A
// request that does not specify a subject does not get the permissions of any subject.
func TestSubjectIsVisibleToPolicyAndAudit(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"commit", resource) when { context.subject == "alice" };`}))
	ask := func(causal events.CausalID, subject *string) aggregate.Decision {
		c := rehearsal.Submit(rehearsal.Producer, "charge", plainPayload, "run", causal)
		c.Request.Subject = subject
		return w.Do(c)
	}
	alice, bob := "alice", "bob"
	wantRefusal(t, ask("none", nil), wire.PolicyDenied)
	wantRefusal(t, ask("bob", &bob), wire.PolicyDenied)
	id := mustSucceed(t, ask("alice", &alice)).EffectID
	if x := w.State.View(w.State.Effect(id), w.At); x.Subject != alice {
		t.Errorf("effect = %+v, want the subject alice", x)
	}
	hold := rehearsal.Prepare(rehearsal.Producer, "charge", plainPayload, "run", "held")
	hold.Request.Subject = &alice
	held := mustSucceed(t, w.Do(hold)).EffectID
	other := w.Admit(rehearsal.Producer, held)
	other.Request.Subject = &bob
	wantRefusal(t, w.Do(other), wire.EffectContextMismatch)
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}
