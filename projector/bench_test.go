package projector

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkApply applies and stores 64 entries. Each entry prepares, permits and admits 33 effects,
// for a total of 99 events per entry.
func BenchmarkApply(b *testing.B) {
	w := newSimulatedLedger(b)
	setup := len(w.entries)
	w.appendAdmissionEntries(64, 33)
	b.ReportAllocs()
	events := 0
	for b.Loop() {
		b.StopTimer()
		p := mustOpen(b, b.TempDir(), nil)
		mustApply(b, p, w.entries[:setup]...)
		b.StartTimer()
		mustApply(b, p, w.entries[setup:]...)
		p.drainBacklog()
		b.StopTimer()
		mustClose(b, p)
		events += 64 * 99
		b.StartTimer()
	}
	b.ReportMetric(float64(events)/b.Elapsed().Seconds(), "events/s")
}

// appendAdmissionEntries appends the given number of entries, each of which prepares and admits the
// given number of effects.
func (w *simulatedLedger) appendAdmissionEntries(entries, effects int) {
	for range entries {
		commands := make([]aggregate.Command, effects)
		for i := range commands {
			commands[i] = w.newPrepareCommand(producer, "charge", "root", "r1", true)
		}
		w.mustExecute(commands...)
	}
}

// BenchmarkList reads 50-item pages from a list of 2,000 effects.
func BenchmarkList(b *testing.B) {
	w := newSimulatedLedger(b)
	w.appendAdmissionEntries(20, 100)
	p := mustOpen(b, b.TempDir(), nil)
	defer mustClose(b, p)
	mustApply(b, p, w.entries...)
	q := newTestQueries(p, w)
	for _, who := range []aggregate.Caller{producer, operator} {
		b.Run(string(who.Principal), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				mustCall[*wire.List[*wire.Effect]](b, q, who, wire.EffectList, `{"state":"admitted"}`)
			}
		})
	}
}

// BenchmarkOpen measures how long it takes to open a projection that contains 2,000 effects.
func BenchmarkOpen(b *testing.B) {
	w := newSimulatedLedger(b)
	w.appendAdmissionEntries(20, 100)
	dir := b.TempDir()
	p := mustOpen(b, dir, nil)
	mustApply(b, p, w.entries...)
	mustClose(b, p)
	for b.Loop() {
		mustClose(b, mustOpen(b, dir, nil))
	}
}
