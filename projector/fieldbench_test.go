package projector

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var benchEffects = flag.Int("effects", 20_000, "number of effects in BenchmarkListByField")

// BenchmarkListByField searches a projection in which every effect has five exposed fields.
//
// With `-args -effects 1000000`, a search took 1 to 44 ms, or 744 ms if all effects match and the reader may see
// none.
func BenchmarkListByField(b *testing.B) {
	w := newFieldLedger(b)
	p := mustOpen(b, b.TempDir(), nil)
	defer mustClose(b, p)
	mustApply(b, p, w.entries...)
	began := time.Now()
	if err := p.CatchUp(b.Context(), newInvoiceLog(w, *benchEffects), nil); err != nil {
		b.Fatal(err)
	}
	b.Logf("built %d effects in %v", p.State().EffectCount(), time.Since(began))
	q := newTestQueries(p, w)
	for _, c := range []struct {
		name, fields string
		who          aggregate.Caller
		want         int
	}{
		{"invoice", `{"invoice":"` + invoiceNumber(7) + `"}`, operator, 1},
		{"any_field", `{"*":"` + invoiceNumber(7) + `"}`, operator, 1},
		{"customer", `{"customer":"cus_42"}`, operator, 40},
		{"common_value", `{"currency":"USD"}`, operator, 50},
		{"common_and_rare", `{"currency":"USD","customer":"cus_42"}`, operator, 40},
		{"absent", `{"invoice":"none"}`, operator, 0},
		{"all_hidden", `{"currency":"USD"}`, otherProducer, 0},
	} {
		b.Run(c.name, func(b *testing.B) {
			slowest := time.Duration(0)
			for b.Loop() {
				began := time.Now()
				if got := len(listPage(b, q, c.who, `{"fields":`+c.fields+`}`).Items); got != c.want {
					b.Fatalf("%d effects, want %d", got, c.want)
				}
				slowest = max(slowest, time.Since(began))
			}
			b.ReportMetric(slowest.Seconds()*1000, "slowest-ms")
		})
	}
}

func invoiceNumber(n int) string { return fmt.Sprintf("INV-%016x", uint64(n)*0x9e3779b97f4a7c15) }

// An invoiceLog continues a ledger's log with copies of one withdrawn effect. It generates them while they
// are read, which is much cheaper than deciding and keeping them.
type invoiceLog struct {
	log
	ledger      *simulatedLedger
	last        events.Stored
	template    []events.Event
	made, total int
}

func newInvoiceLog(w *simulatedLedger, effects int) *invoiceLog {
	l := &invoiceLog{log: w.log, ledger: w, last: w.entries[len(w.entries)-1], total: effects}
	prepared := w.mustExecute(w.newBillCommand(producer, "bill", `{"amount":1}`))[0]
	l.template = append(prepared.Events, w.mustExecute(aggregate.Withdraw{Caller: producer, EffectID: prepared.EffectID})[0].Events...)
	return l
}

func (l *invoiceLog) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	switch {
	case from == l.last.Seq:
		return []events.Stored{l.last}, nil
	case l.made == l.total:
		return nil, nil
	}
	entry := events.Entry{V: events.Format, LedgerID: "01LEDGER", Seq: from, Prev: l.last.SHA256, Time: l.ledger.at, Writer: "01WRITER"}
	var encoded [][]byte
	for end := min(l.total, l.made+200); l.made < end; l.made++ {
		id := events.EffectID(l.ledger.nextBaseID().String())
		for _, ev := range l.template {
			ev.EffectID, ev.RunID, ev.CausalID = id, events.RunID(fmt.Sprint("run-", l.made/1000)), events.CausalID(id)
			if d, isPrepared := ev.Data.(events.Prepared); isPrepared {
				d.Context.RunID, d.Context.CausalID, d.Binding.IdempotencyKey = ev.RunID, ev.CausalID, "ek_"+events.IdempotencyKey(events.DigestBytes([]byte(id)))
				d.Payload = fmt.Appendf(nil, `{"amount":%d,"currency":"USD","customer":"cus_%d","invoice":%q,"to":"p%d@example.com"}`,
					1+l.made%5000, l.made%(l.total/40), invoiceNumber(l.made), l.made%997)
				ev.Data = d
			}
			entry.Events, encoded = append(entry.Events, ev), append(encoded, []byte("{}"))
		}
	}
	l.last = events.SealEncoded(entry, encoded)
	return []events.Stored{l.last}, nil
}

func listPage(t fataler, q *Queries, c aggregate.Caller, body string) *wire.List[*wire.Effect] {
	return mustCall[*wire.List[*wire.Effect]](t, q, c, wire.EffectList, body)
}
