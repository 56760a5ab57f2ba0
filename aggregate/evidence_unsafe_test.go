package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/events"
)

func TestClosedVersionDistrustsOnlyEvidenceThatCanSettle(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	declined, sent := w.declineInvoice(), w.submitAndClaim(billHasNoKey)
	distrusts := func(id events.EffectID) bool { return w.State.DistrustsUnsafeRules(w.State.Effect(id)) }
	if distrusts(sent) {
		t.Error("the rules of an open version are distrusted")
	}
	w.register()
	if !distrusts(sent) || distrusts(declined) {
		t.Errorf("distrusted for the open effect = %t and for the settled one = %t, want only the first", distrusts(sent), distrusts(declined))
	}
}
