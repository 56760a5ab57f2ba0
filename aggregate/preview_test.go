package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const approvalPolicy = `permit(principal, action in [Action::"request_approval", Action::"preview"], resource);`

func prepareTransfer(causal string) aggregate.Prepare {
	return rehearsal.Prepare(rehearsal.Producer, "transfer", `{"from":"a-1"}`, "run", events.CausalID(causal))
}

// If an effect will be reviewed before it is committed, a preview is fetched first. The preview is
// stored with the binding and shown to the producer and to approvers (specification section 13).
func TestReviewedEffectGetsPreview(t *testing.T) {
	for name, policy := range map[string]string{"reviewed by the producer": `permit(principal, action, resource);`, "reviewed by an approver": approvalPolicy} {
		w := rehearsal.TransferWorld(policy)
		cmd := prepareTransfer("1")
		cmd.Admit = policy == approvalPolicy
		d := mustSucceed(t, w.Do(cmd))
		if d.Preview == nil || len(d.Events) > 0 || d.EffectID != "" {
			t.Fatalf("%s: %+v", name, d)
		}
		cmd.Reading = w.Reading(d, `{"balance":7}`)
		cmd.Reading.By = "another contract"
		if again := mustSucceed(t, w.Do(cmd)); again.Preview == nil || len(again.Events) > 0 {
			t.Fatalf("%s: accepted a preview for another contract: %+v", name, again)
		}
		cmd.Reading = w.Reading(d, `{"balance":7}`)
		d = mustSucceed(t, w.Do(cmd))
		e := w.State.Effect(d.EffectID)
		if v := w.State.View(e, w.At); string(v.Preview) != `{"balance":7}` || v.Previewed.CheckedAgain != "the balance, by the service" || v.Previewed.Guarantees != "nothing" {
			t.Errorf("%s: %s", name, events.CanonicalOf(v))
		}
		if policy == approvalPolicy {
			if p := w.State.Pending(rehearsal.Approver, e, w.At); p == nil || string(p.Preview) != `{"balance":7}` || p.Previewed == nil {
				t.Errorf("the approver sees %+v", p)
			}
		}
		if r := mustSucceed(t, w.Do(prepareTransfer("1"))); !r.Repeat || r.Preview != nil {
			t.Errorf("%s: a repeat requested another preview: %+v", name, r)
		}
	}
}

// No preview is fetched if the effect will not be reviewed or the policy forbids the preview.
func TestPreviewIsSkippedUnlessReviewedAndPermitted(t *testing.T) {
	w := rehearsal.TransferWorld(`permit(principal, action, resource);`)
	cmd := prepareTransfer("1")
	cmd.Admit = true
	d := mustSucceed(t, w.Do(cmd))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.State != wire.StateAdmitted || e.Prepared.Previewed != nil {
		t.Errorf("committed at once: %+v", d)
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"request_approval", resource);`}))
	d = mustSucceed(t, w.Do(prepareTransfer("2")))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.Prepared.Preview != nil || e.Prepared.Previewed.Failed != aggregate.NotPreviewed {
		t.Errorf("forbidden: %+v", d)
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"preview", resource);`}))
	d = mustSucceed(t, w.Do(prepareTransfer("3")))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.State != wire.StateRefused || e.Prepared.Previewed != nil {
		t.Errorf("denied: %+v", d)
	}
}
