package feed

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// BenchmarkEvent measures the cost of building, storing and acknowledging the message for a cached
// event.
func BenchmarkEvent(b *testing.B) {
	s := newParallelFixture(b)
	end, shown := s.cfg.End, End{}
	s.cfg.End = func() End {
		s.mu.Lock()
		defer s.mu.Unlock()
		return shown
	}
	f, stop := s.startFeed()
	defer stop()
	spent := time.Duration(0)
	b.ReportAllocs()
	b.ResetTimer()
	for fed := 0; fed < b.N; fed += 5000 {
		b.StopTimer()
		s.appendEntries(slices.Repeat([]int{100}, 50)...)
		now := end()
		b.StartTimer()
		began := processCPUTime(b)
		s.mu.Lock()
		shown = now
		s.mu.Unlock()
		s.awaitStatus(f, func(w wire.Feed) bool { return w.Last == now.Events })
		spent += processCPUTime(b) - began
	}
	b.ReportMetric(float64(spent.Nanoseconds())/float64(s.end.Events), "cpu-ns/event")
}

func processCPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
