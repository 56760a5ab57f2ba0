package tree

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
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
	tree, err := Open(filepath.Join(b.TempDir(), "tree"), projector.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer tree.Close()
	for b.Loop() {
		b.StopTimer()
		if err := tree.Renew(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if err := tree.Follow(b.Context(), log, log[len(log)-1].Seq, log[len(log)-1].SHA256); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*leaves), "ns/event")
}
