package bench

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkFollowing is like BenchmarkFeed, but compares a producer that follows all its changes
// with one that does not. The follower's own work is included.
//
// The last ratios were about 0.95.
func BenchmarkFollowing(b *testing.B) {
	compareRounds(b, func(b *testing.B, inFlight int, follows bool) roundResult {
		if !follows {
			return runRound(b, inFlight, embedded.Options{}, "")
		}
		return runRound(b, inFlight, embedded.Options{}, "", func(ctx context.Context, r *ledgerPipeline) {
			for _, err := range r.producers[0].Changes(ctx, "") {
				if err != nil && ctx.Err() == nil {
					b.Error(err)
				}
			}
		})
	})
}

// BenchmarkIdleWaits reports the share of one core that an idle node uses, with and without
// requests that wait for changes. Each iteration lasts 100 ms.
func BenchmarkIdleWaits(b *testing.B) {
	for _, waits := range []int{0, 1000} {
		b.Run(fmt.Sprint(waits), func(b *testing.B) {
			r := openLedger(b, b.TempDir(), withStub(&ledgerPipeline{}))
			ctx, cancel := context.WithCancel(b.Context())
			var waiting sync.WaitGroup
			defer func() {
				cancel()
				waiting.Wait()
				if err := r.close(context.Background()); err != nil {
					b.Error(err)
				}
			}()
			for range waits {
				waiting.Go(func() {
					request := wire.ChangesRequest{TimeoutMS: wire.MaxWait.Milliseconds()}
					if _, err := client.Call[wire.ChangesRequest, wire.Changes](ctx, r.producers[0], wire.EffectChanges, request); ctx.Err() == nil {
						b.Errorf("a wait ended with %v, want it to continue", err)
					}
				})
			}
			time.Sleep(2 * time.Second) // the node has started, and the requests have arrived
			before := cpuTime(b)
			for b.Loop() {
				time.Sleep(100 * time.Millisecond)
			}
			b.ReportMetric(100*(cpuTime(b)-before).Seconds()/b.Elapsed().Seconds(), "cpu-%")
		})
	}
}
