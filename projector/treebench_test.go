package projector_test

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// unpagedLog is a fake log that returns all remaining entries in a single read. It simulates a log
// that is far ahead of the tree.
type unpagedLog pagedLog

func (l unpagedLog) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	return l[from-1:], nil
}

func (l unpagedLog) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }

// BenchmarkFollow measures the tree's cost per event, excluding reads of the log.
func BenchmarkFollow(b *testing.B) {
	log := unpagedLog(buildLog(1000, "a"))
	leaves := 0
	for i := range log {
		leaves += len(log[i].Events)
	}
	tr, err := tree.Open(filepath.Join(b.TempDir(), "tree"), projector.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer tr.Close()
	for b.Loop() {
		b.StopTimer()
		if err := tr.Renew(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if err := tr.Follow(b.Context(), log, log[len(log)-1].Seq, log[len(log)-1].SHA256); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*leaves), "ns/event")
}
