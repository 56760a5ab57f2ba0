package projector

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A list skips a stored effect by its summary, so the summary must match the same filters as the view.
func TestSummaryMatchesApproverCostAndReferences(t *testing.T) {
	w := rehearsal.New()
	do := func(c aggregate.Command) events.EffectID {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatalf("%T: %v, want no refusal", c, d.Refusal)
		}
		return d.EffectID
	}
	submit := func(o events.OperationName, step events.CausalID) events.EffectID {
		return do(rehearsal.Submit(rehearsal.Producer, o, `{"account":"a","amount":500}`, "run", step))
	}
	approved, denied, settled := submit("wire", "approved"), submit("wire", "denied"), submit("charge", "settled")
	do(w.Approve(rehearsal.Approver, approved))
	do(w.Deny(rehearsal.Approver, denied))
	do(w.Claim(approved))
	do(w.Report(approved, events.OutcomeSucceeded, nil))
	do(w.Claim(settled))
	do(w.Report(settled, events.OutcomeUnknown, nil))
	do(w.SettleAt(rehearsal.Operator, settled, events.OutcomeSucceeded, events.Amounts{"usd_cents": 300}))

	for name, c := range map[string]struct {
		filter wire.EffectFilter
		search string
		want   []events.EffectID
	}{
		"approver":           {wire.EffectFilter{ApprovedBy: rehearsal.Approver.Principal}, "", []events.EffectID{approved}},
		"another user":       {wire.EffectFilter{ApprovedBy: rehearsal.Operator.Principal}, "", nil},
		"the exact cost":     {wire.EffectFilter{MinCost: &events.Amounts{"usd_cents": 300}}, "", []events.EffectID{approved, denied, settled}},
		"above the cost":     {wire.EffectFilter{MinCost: &events.Amounts{"usd_cents": 301}}, "", []events.EffectID{approved, denied}},
		"one of two units":   {wire.EffectFilter{MinCost: &events.Amounts{"usd_cents": 1, "wires": 2}}, "", nil},
		"a cited reference":  {wire.EffectFilter{}, "TICKET 7", []events.EffectID{settled}},
		"an unknown subject": {wire.EffectFilter{}, "ticket 8", nil},
	} {
		for _, id := range []events.EffectID{approved, denied, settled} {
			e := w.State.Effect(id)
			summary, err := new(summaryDecoder).decode(e.Tenant, encodeSummary(e))
			if err != nil {
				t.Fatal(err)
			}
			for form, x := range map[string]*wire.Effect{"view": w.State.View(e, w.At), "summary": summary} {
				if got, want := c.filter.Matches(x) && aggregate.SearchFor(c.search).Matches(x), slices.Contains(c.want, id); got != want {
					t.Errorf("%s: the %s of step %s matches = %t, want %t", name, form, x.CausalID, got, want)
				}
			}
		}
	}
}
