//go:build !race

// The race detector allocates more, and makes sync.Pool drop values at random.

package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// An effect must not cost 5% more than the values in this test. Lower them after an optimization, and raise
// one only for a feature that is worth it. The effects run one at a time, so each has the same three entries.
func TestCostOfAnEffect(t *testing.T) {
	const effects = 100
	lp := openLedger(t, t.TempDir(), withStub(&ledgerPipeline{}))
	stop := sync.OnceValue(func() error { return lp.close(context.Background()) })
	defer stop()
	submits := newSubmitCalls(t.Context(), lp.producers)
	settleAndStore := func() {
		stopOn(t, submits.run(effects, 1))
		_, err := lp.operator.List(t.Context(), wire.ListRequest{Limit: 1}) // makes the projection write its rows
		stopOn(t, err)
	}
	settleAndStore()

	before, err := lp.usage(t.Context())
	stopOn(t, err)
	objects, bytes := countAllocations(t, settleAndStore)
	after, err := lp.usage(t.Context())
	stopOn(t, err)
	projection := filepath.Join(lp.node.Ready().Data, "projection")
	stopOn(t, stop())

	for _, cost := range []struct {
		name      string
		got, want int64
	}{
		{"allocations", objects / effects, 670},
		{"allocated bytes", bytes / effects, 114_000},
		{"bytes in the log", (after.bytes - before.bytes) / effects, 6659},
		{"bytes in the projection", sumRowBytes(t, projection) / int64(submits.calls), 1885},
	} {
		t.Logf("%s: %d", cost.name, cost.got)
		if cost.got*100 < cost.want*85 || cost.got*100 >= cost.want*105 {
			t.Errorf("%s = %d for each effect, want 85%% to 105%% of %d", cost.name, cost.got, cost.want)
		}
	}
}

// effectPaths names the functions that work for an effect: the workers that serve, append and send it, the
// writer, and the log's readers. The rest of a node follows timers, so it allocates more on a slow machine.
var effectPaths = []string{"(*Workers).runWorker", "(*Ledger).Run", "(*Projection).Apply", "(*Projection).storeLocked",
	"(*Dispatcher).enqueueDelivered", "(*messageBuilder)."}

// countAllocations returns the allocations below [effectPaths] while f runs.
func countAllocations(t *testing.T, f func()) (objects, bytes int64) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // collections empty the pools
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	objectsBefore, bytesBefore := readAllocations(t)
	runtime.MemProfileRate = 1
	f()
	runtime.MemProfileRate = 0
	objects, bytes = readAllocations(t)
	return objects - objectsBefore, bytes - bytesBefore
}

// readAllocations parses the profile's text, because [runtime.MemProfile] truncates the stacks.
func readAllocations(t *testing.T) (objects, bytes int64) {
	runtime.GC() // publishes the profile
	var profile strings.Builder
	stopOn(t, pprof.Lookup("allocs").WriteTo(&profile, 1))
	_, records, _ := strings.Cut(profile.String(), "\n")
	for record := range strings.SplitSeq(records, "\n\n") {
		if slices.ContainsFunc(effectPaths, func(name string) bool { return strings.Contains(record, name) }) {
			var live, n, size int64
			_, err := fmt.Sscanf(record, "%d: %d [%d: %d]", &live, &live, &n, &size)
			stopOn(t, err)
			objects, bytes = objects+n, bytes+size
		}
	}
	return objects, bytes
}

// sumRowBytes returns the size of a store's keys and values, which does not depend on when it was flushed.
func sumRowBytes(t *testing.T, dir string) (sum int64) {
	rows, err := projector.OpenRows(dir, projector.Options{})
	stopOn(t, err)
	defer rows.Close()
	stopOn(t, rows.Use(func(db *pebble.DB) error {
		it, err := db.NewIter(nil)
		if err != nil {
			return err
		}
		for it.First(); it.Valid(); it.Next() {
			sum += int64(len(it.Key()) + len(it.Value()))
		}
		return it.Close()
	}))
	return sum
}
