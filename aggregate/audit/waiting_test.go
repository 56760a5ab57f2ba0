package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

// Invariant U5. runAudit compares the reports with and without a store for every other test.
func TestWaitingEffectIsStoredAndStaysOpen(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "run", "1")).EffectID
	a, store := audit.New(), memStore{}
	a.Keep(store, 0)
	for _, e := range w.Entries {
		a.Entry(e)
	}
	if stored, _ := store.Get("effect " + string(id)); stored == nil {
		t.Error("the waiting effect is not in the store")
	}
	last := len(w.Entries) - 1
	if got, resumed := a.Report().Open, saveAndResume(t, w.Entries, w.Entries[last:]).Open; got != 1 || resumed != 1 {
		t.Errorf("open effects = %d, and %d after resuming; want 1", got, resumed)
	}
}
