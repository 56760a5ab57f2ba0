package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestApproverIsToldOfARevocationThatLeftTheKeyFree(t *testing.T) {
	for _, format := range []int{8, 9} {
		w := newBillFixtureInFormat(t, format)
		w.govern(billRefusesDuplicates)
		byHand, rival := w.submitInvoice(needsApproval), w.submitInvoice(needsApproval+1)
		want := func(id, meanwhile events.EffectID, isTold bool) {
			t.Helper()
			p, text := w.pendingApproval(id), "revoked effect "+string(byHand)
			if p.Revoked != meanwhile || strings.Contains(p.Reason, text) != isTold || strings.Contains(*p.ShortReason, text) != isTold {
				t.Errorf("format %d: revoked = %q and reason = %q, want %q, and told = %t", format, p.Revoked, p.Reason, meanwhile, isTold)
			}
		}
		want(rival, "", false)
		w.revokeStep(byHand, false)
		want(rival, byHand, true)
		want(w.submitInvoice(needsApproval+2), "", true)
	}
}
