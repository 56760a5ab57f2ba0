package monitor

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events/wire"
)

func TestDroppedStepsHaveTheRemediesOfTheirItems(t *testing.T) {
	w := rehearsal.New()
	items := []attention.Item{
		{Tenant: "main", IsDropped: true, AttentionItem: wire.AttentionItem{Operation: "charge", Summary: "first cause", Message: "revoke it", Remedy: "effectd list --attention"}},
		{Tenant: "main", IsDropped: true, AttentionItem: wire.AttentionItem{Operation: "wire", Summary: "second cause", Message: "revoke it", Remedy: "effectd retry"}},
	}
	v := View{State: w.State, Now: w.At, ClockTrusted: true,
		FindAttention: func(*aggregate.Caller) (attention.Report, error) { return attention.Report{Items: items}, nil },
		CountDropped: func(*aggregate.Caller) DroppedCount {
			return DroppedCount{Totals: []aggregate.DroppedSteps{{Tenant: "main", Count: 2}}}
		}}
	all := v.Findings(Owner())
	if len(all) != len(items) || all[0].Name() != "steps_dropped" {
		t.Fatalf("findings = %+v, want steps_dropped and one more", all)
	}
	for i, f := range all {
		if f.Remedy != items[i].Remedy || !strings.HasSuffix(f.Message, items[i].Summary+"; run effectd attention") || strings.Contains(f.Message, "revoke") {
			t.Errorf("finding = %q with the remedy %q, want only the summary of %+v", f.Message, f.Remedy, items[i])
		}
	}
}
