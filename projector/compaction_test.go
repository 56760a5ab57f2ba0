package projector

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Compactions that had to wait for another one run without a periodic check. If one were left
// waiting, the bubble would deadlock.
func TestWaitingCompactionsRun(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		db, err := openStore("store", newStoreMonitor(Options{FS: vfs.NewMem()}.withDefaults()), rowsConfig)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		const ranges = 8
		for range 2 { // two overlapping sstables for each range
			for key := range byte(ranges) {
				if err := db.Set([]byte{key}, nil, pebble.NoSync); err != nil {
					t.Fatal(err)
				}
				if err := db.Flush(); err != nil {
					t.Fatal(err)
				}
			}
		}
		done := make(chan error)
		for key := range byte(ranges) {
			go func() { done <- db.Compact(t.Context(), []byte{key}, []byte{key, 0}, false) }()
		}
		for range ranges {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if left := db.Metrics().Levels[0].TablesCount; left != 0 {
			t.Errorf("sstables in level 0 = %d, want 0", left)
		}
	})
}
