package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newLedgerWithAcceptedJob returns a test ledger and the ID of an effect that the service has
// accepted as a job. Webhooks refer to that job as "job_1".
func newLedgerWithAcceptedJob(t *testing.T) (*rehearsal.World, events.EffectID) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  provider_ref: request.json.id
  rules: [{when: request.json.paid, outcome: succeeded}]
`)}))
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	wantRefusal(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded}}), wire.UnknownEffect)
	mustSucceed(t, w.Do(w.Claim(id)))
	report := w.Report(id, events.OutcomeSucceeded, nil)
	report.Result.Means, report.Result.ProviderRef = events.MeansAccepted, "job_1"
	mustSucceed(t, w.Do(report))
	return w, id
}

func TestWebhookFindsEvictedEffectByReference(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	snapshot := newMemSnapshot(w.State, stored)
	w.State = w.State.Branch()
	if w.State.Evict(snapshot, 0); w.State.InMemory(id) {
		t.Fatal("the effect is still in memory, so the test is ineffective")
	}
	if found := append(w.State.EffectsWithReference("charge", "job_"), w.State.EffectsWithReference("note", "job_1")...); len(found) > 0 {
		t.Error("another reference or operation matches")
	}
	for _, repeat := range []bool{false, true} {
		if found := w.State.EffectsWithReference("charge", "job_1"); len(found) != 1 || found[0].ID != id {
			t.Fatalf("found %d effects", len(found))
		}
		d := mustSucceed(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted}}))
		if d.Repeat != repeat || w.State.Effect(id).Completion == nil {
			t.Errorf("repeat: %v, events: %v", d.Repeat, d.Events)
		}
	}
	checkAudit(t, w)
}

func TestWebhookWithUndeclaredOutcomeIsRejected(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	for _, o := range []events.Outcome{events.OutcomeUnknown, events.OutcomeFailed, events.OutcomeNoEffect} {
		wantRefusal(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: o}}), wire.InvalidRequest)
	}
	forged := w.Report(id, events.OutcomeNoEffect, nil)
	forged.Result.Evidence.Source = aggregate.SourceWebhook
	mustSucceed(t, w.Do(forged))
	a := audit.New()
	for i := range w.Entries {
		a.Body(w.Entries[i].Body)
	}
	if first := a.Report().First; first == nil || first.Code != audit.ContractMismatch {
		t.Errorf("the audit finds %v", first)
	}
}
