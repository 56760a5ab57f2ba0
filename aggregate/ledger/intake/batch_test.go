package intake

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// readAll reads a principal's requests as a worker does. Each read takes a second, and returns the
// error of `fault` if there is one.
func readAll(stored []uint64, fault func() error) (got []uint64, reads int) {
	var mu sync.Mutex
	next := func(from uint64) (*repair.Request, error) {
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		reads++
		i, _ := slices.BinarySearch(stored, from)
		if i == len(stored) {
			return nil, jetstream.ErrMsgNotFound
		}
		return &repair.Request{RawStreamMsg: jetstream.RawStreamMsg{Sequence: stored[i]}}, fault()
	}
	for plan := firstPlan(0); plan.after < stored[len(stored)-1]; {
		messages, _ := plan.read(next)
		var batch []*request
		for _, m := range messages {
			batch, got = append(batch, &request{seq: m.Sequence}), append(got, m.Sequence)
		}
		if len(batch) > 0 {
			plan = plan.following(batch)
		}
	}
	return got, reads
}

// Batches need few round trips however the producers' requests are interleaved. A read that fails, or
// that comes before its request is stored, never lets a later request overtake (invariant I2).
func TestBatchesKeepTheOrderInFewRoundTrips(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	for _, c := range []struct {
		name          string
		gap           func() uint64
		maxRoundTrips int
	}{
		{"alone", func() uint64 { return 1 }, 25},
		{"in turn with 49 others", func() uint64 { return 50 }, 25},
		{"at random among 8", func() uint64 { return 1 + uint64(7*random.ExpFloat64()) }, 200},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			stored := []uint64{5000}
			for i := range 999 {
				stored = append(stored, stored[i]+c.gap())
			}
			began := time.Now()
			got, reads := readAll(stored, func() error { return nil })
			if trips := int(time.Since(began).Seconds()); trips > c.maxRoundTrips || reads > 5*len(stored) {
				t.Errorf("%s: %d reads in %d round trips, want at most %d in %d", c.name, reads, trips, 5*len(stored), c.maxRoundTrips)
			}
			faults := [20]error{jetstream.ErrMsgNotFound, context.DeadlineExceeded}
			withFaults, _ := readAll(stored, func() error { return faults[random.IntN(len(faults))] })
			if !slices.Equal(got, stored) || !slices.Equal(withFaults, stored) {
				t.Errorf("%s: read %d requests, and %d with faults, want all %d in order", c.name, len(got), len(withFaults), len(stored))
			}
		})
	}
}
