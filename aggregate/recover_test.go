package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A recovery pins the ledger to the new store and can be recorded only once. Afterwards, the ledger
// can be opened only on that store, earlier receipts remain valid, and the audit finds no problems.
func TestRecoveryPinsNewStore(t *testing.T) {
	w := rehearsal.New()
	before := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	last, old := w.State.Head().Last, w.State.Head().Fingerprint
	recovery := aggregate.RecoverLedger{From: "backup", Fingerprint: events.DigestBytes([]byte("another store"))}
	wantRefusal(t, rehearsal.Empty().Do(recovery), wire.LedgerUntrusted)
	d := mustSucceed(t, w.Do(recovery))
	want := events.LedgerRecovered{From: "backup", LastGood: last, OldFingerprint: old, NewFingerprint: recovery.Fingerprint}
	if got := d.Events[0].Data; got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	wantRefusal(t, w.Do(recovery), wire.LedgerUntrusted)
	open := w.Takeover().(aggregate.OpenLedger)
	wantRefusal(t, w.Do(open), wire.LedgerUntrusted)
	open.Fingerprint = recovery.Fingerprint
	mustSucceed(t, w.Do(open))
	after := mustSucceed(t, w.Do(submitCharge("2"))).EffectID
	for id, store := range map[events.EffectID]events.Digest{before: old, after: recovery.Fingerprint} {
		if got := w.State.Effect(id).Admission.Receipt.StoreFingerprint; got != store || !w.State.Head().Pinned(got) {
			t.Errorf("the receipt of %s has store %s, want %s", id, got, store)
		}
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("%+v", r.First)
	}
}
