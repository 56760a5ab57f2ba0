package audit_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// BenchmarkAudit verifies a log of charge effects, with 32 effects per entry.
func BenchmarkAudit(b *testing.B) {
	const effects, together = 4096, 32
	limits := rehearsal.Limits
	limits.EffectRecords, limits.LiveBytes, limits.PreparedPerPrincipal = 0, 0, 0
	w := rehearsal.NewLimited(limits)
	w.Do(w.OpenTask(rehearsal.Operator, "big", "", events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount}, rehearsal.Producer))
	for round := range effects / together {
		var ask, claim, report []aggregate.Command
		for i := range together {
			c := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, events.RunID(fmt.Sprint(round)), events.CausalID(fmt.Sprint(i)))
			c.Request.TaskID = "big"
			ask = append(ask, c)
		}
		asked := w.Batch(ask...)
		for _, d := range asked {
			claim = append(claim, w.Claim(d.EffectID))
		}
		w.Batch(claim...)
		for _, d := range asked {
			report = append(report, w.Report(d.EffectID, events.OutcomeSucceeded, events.Amounts{"usd_cents": 5}))
		}
		w.Batch(report...)
	}
	b.ReportAllocs()
	for b.Loop() {
		a := audit.New()
		for i := range w.Entries {
			a.Body(w.Entries[i].Body)
		}
		if r := a.Report(); r.First != nil {
			b.Fatal(r.First)
		}
	}
	b.ReportMetric(float64(effects*b.N)/b.Elapsed().Seconds(), "effects/s")
}
