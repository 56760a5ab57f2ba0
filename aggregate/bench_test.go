package aggregate_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// BenchmarkEffectLifecycle measures the time that it takes to decide all the commands for one
// effect. The submit, claim and report commands each produce a separate log entry.
func BenchmarkEffectLifecycle(b *testing.B) {
	b.ReportAllocs()
	limits := rehearsal.Limits
	limits.EffectRecords, limits.LiveBytes = 0, 0
	w := rehearsal.NewLimited(limits)
	w.Do(w.OpenTask(rehearsal.Operator, "big", "", events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount}, rehearsal.Producer))
	for i := range b.N {
		cmd := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", events.CausalID(strconv.Itoa(i)))
		cmd.Request.TaskID = "big"
		d := w.Do(cmd)
		if d.Refusal != nil {
			b.Fatal(d.Refusal)
		}
		w.Do(w.Claim(d.EffectID))
		w.Do(w.Report(d.EffectID, events.OutcomeSucceeded, events.Amounts{"usd_cents": 5}))
		w.Entries = w.Entries[:0]
	}
}

// BenchmarkLoadOperations loads rules that contain many contracts, as a node does at startup. It
// reports the load time per contract, relative to the time that it takes to compile one contract.
func BenchmarkLoadOperations(b *testing.B) {
	const contracts = 200
	text := func(i int) string {
		return strings.Replace(rehearsal.Charge(1).Text, "name: charge", "name: charge-"+strconv.Itoa(i), 1)
	}
	w, records := rehearsal.New(), map[aggregate.Key][]byte{}
	for i := range contracts {
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text(i))})
	}
	w.State.EachRecord(func(k aggregate.Key, v []byte) {
		if k.Kind == aggregate.KindRules {
			records[k] = v
		}
	})
	w = nil
	runtime.GC() // drop the cached contracts
	runtime.GC()
	var one, all time.Duration
	for b.Loop() {
		began := time.Now()
		for i := range 10 {
			rehearsal.Contract(text(contracts + i))
		}
		one += time.Since(began) / 10
		began = time.Now()
		s := aggregate.New()
		for k, v := range records {
			if err := s.Load(k, v); err != nil {
				b.Fatal(err)
			}
		}
		all += time.Since(began)
		if len(s.Operations()) < contracts {
			b.Fatal("contracts are missing")
		}
		runtime.GC()
		runtime.GC()
	}
	b.ReportMetric(float64(all)/float64(one)/contracts, "compilations/contract")
}
