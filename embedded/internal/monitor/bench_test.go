package monitor_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

// BenchmarkEffect measures the metrics overhead of one unbatched effect, including its latency
// observations.
//
// The last result was 1.0 µs.
func BenchmarkEffect(b *testing.B) {
	w := rehearsal.New()
	begins := len(w.Entries)
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "causal")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	m := monitor.New(func() monitor.View { return monitor.View{} })
	b.ReportAllocs()
	for b.Loop() {
		m.Admitted(time.Millisecond)
		for i := range w.Entries[begins:] {
			m.Appended(time.Millisecond)
			m.Entry(&w.Entries[begins+i])
		}
	}
}
