package embedded_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkCluster measures effects from submission to outcome, with two nodes on three NATS
// servers. Everything runs on this machine and shares its disk.
func BenchmarkCluster(b *testing.B) {
	tiertest.System(b)
	for _, inFlight := range []int{1, 64} {
		b.Run(fmt.Sprint("in-flight=", inFlight), func(b *testing.B) {
			leader, servers := newClusterFixture(b, newService(b))
			leader.opts.FailoverTimeout = longFailoverTimeout
			leader.start()
			leader.openTask("shop", 1_000_000)
			standby := &fixture{TB: b, dir: filepath.Join(b.TempDir(), "standby"), opts: leader.opts}
			standby.opts.Data, standby.opts.NATSURL = standby.dir, servers.urls(1)
			if _, err := embedded.Join(b.Context(), embedded.JoinOptions{Data: standby.dir, NATSURL: servers.urls(1), NKeyFile: servers.keyFile}); err != nil {
				b.Fatal(err)
			}
			standby.start()
			b.Cleanup(standby.stop)
			leader.submit("warm-up", "step")

			var next atomic.Int64
			var producers sync.WaitGroup
			latencies := make([]time.Duration, b.N)
			b.ResetTimer()
			for producer := range inFlight {
				producers.Go(func() {
					for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
						began := time.Now()
						e, err := leader.trySubmit(newChargeRequest(fmt.Sprint("run-", producer), fmt.Sprint("step-", i), 1), wire.WaitTerminal)
						if err != nil || e.Outcome != events.OutcomeSucceeded {
							b.Errorf("outcome = %q, %v; want succeeded", e.Outcome, err)
							return
						}
						latencies[i-1] = time.Since(began)
					}
				})
			}
			producers.Wait()
			b.StopTimer()
			slices.Sort(latencies)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "effects/s")
			b.ReportMetric(latencies[b.N/2].Seconds()*1000, "p50-ms")
			b.ReportMetric(latencies[b.N*99/100].Seconds()*1000, "p99-ms")
		})
	}
}
