package clustertest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/queueload"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkCluster measures effects from submission to outcome, with two nodes on three NATS
// servers. Everything runs on this machine and shares its disk.
//
// Each load settles b.N effects in two halves. Between the halves, the same ledger settles b.N
// direct requests with 64 in flight, and the metric "ratio" divides the load's rate by theirs. The
// ledger has room for 10,000 effects, so b.N must be below 5,000.
//
// On 2 Xeon cores at 2 GHz, version 0.9.0 had these ratios: 0.16 with 1 in flight, 1.11 with 512, 0.70 with
// protected payloads and 0.89 through the queue. The baseline reached 444 to 618 effects/s.
func BenchmarkCluster(b *testing.B) {
	tiertest.System(b)
	baseline := clusterLoad{name: "baseline", operation: "charge", inFlight: 64}
	for _, load := range []clusterLoad{
		{name: "in-flight=1", operation: "charge", inFlight: 1},
		{name: "in-flight=512", operation: "charge", inFlight: 512},
		{name: "protected", operation: "protected", inFlight: 64},
		{name: "queue", operation: "charge", inFlight: 64, isQueued: true},
	} {
		b.Run(load.name, func(b *testing.B) {
			c := startBenchmarkCluster(b)
			var measured, direct clusterSample
			b.ResetTimer()
			c.settle(load, b.N/2, &measured)
			b.StopTimer()
			c.settle(baseline, b.N, &direct)
			b.StartTimer()
			c.settle(load, b.N-b.N/2, &measured)
			b.StopTimer()
			b.ReportMetric(measured.rate(), "effects/s")
			b.ReportMetric(direct.rate(), "direct-64/s")
			b.ReportMetric(measured.rate()/direct.rate(), "ratio")
			if !load.isQueued {
				slices.Sort(measured.latencies)
				b.ReportMetric(measured.latencies[b.N/2].Seconds()*1000, "p50-ms")
				b.ReportMetric(measured.latencies[b.N*99/100].Seconds()*1000, "p99-ms")
			}
		})
	}
}

// A clusterLoad is one way to submit effects.
type clusterLoad struct {
	name      string
	operation events.OperationName
	inFlight  int
	isQueued  bool
	release   func() // if set, it is called once all requests are queued, and the measurement begins then
}

// A clusterSample accumulates the measurements of one load.
type clusterSample struct {
	effects   int
	elapsed   time.Duration
	latencies []time.Duration // of direct requests
}

func (s *clusterSample) rate() float64 { return float64(s.effects) / s.elapsed.Seconds() }

// A benchmarkCluster is a leader and a standby on three servers.
type benchmarkCluster struct {
	*testnode.Fixture // the leader
	producer          *client.Client
	operator          *client.Client
	settled           int // the number of effects so far
}

func startBenchmarkCluster(b *testing.B) *benchmarkCluster {
	service := testnode.NewService(b)
	leader, servers := testnode.NewClusterFixture(b, service)
	leader.WriteFile("operations/protected.yaml",
		strings.NewReplacer("name: charge", "name: protected", "payload: plain", "payload: protected", "URL", service.URL).Replace(testnode.ChargeContract))
	leader.Opts.NATSURL, leader.Opts.FailoverTimeout = servers.URL(0), testnode.LongFailoverTimeout
	leader.Start()
	servers.AwaitRouting(leader)
	leader.OpenTask("shop", 1_000_000)
	awaitPlacement(servers, 0)
	standby := join(servers, leader)
	key, err := os.ReadFile(filepath.Join(leader.Dir, "keys/payload.xk"))
	if err != nil {
		b.Fatal(err)
	}
	standby.WriteFile("keys/payload.xk", string(key))
	standby.Start()
	leader.Submit("warm-up", "step")
	return &benchmarkCluster{Fixture: leader, producer: leader.UserClient("producer"), operator: leader.UserClient("operator"), settled: 1}
}

// settle submits n effects, waits until they have succeeded, and adds the measurements to s.
func (c *benchmarkCluster) settle(load clusterLoad, n int, s *clusterSample) {
	request := func(i int) (wire.SubmitRequest, bool) {
		r := testnode.NewChargeRequest(fmt.Sprint(load.name, "-", i%load.inFlight), fmt.Sprint("step-", c.settled+i), 1)
		r.Operation = load.operation
		return wire.SubmitRequest{PrepareRequest: r, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}, i < n
	}
	began := time.Now()
	var err error
	if load.isQueued {
		if _, err = queueload.Publish(c.Context(), c.producer, load.inFlight, request); err == nil {
			if load.release != nil {
				load.release()
				began = time.Now()
			}
			err = c.awaitSettled(c.settled + n)
		}
	} else {
		latencies := make([]time.Duration, n)
		err = c.submitDirectly(load.inFlight, request, latencies)
		s.latencies = append(s.latencies, latencies...)
	}
	if err != nil {
		c.Fatal(err)
	}
	s.elapsed += time.Since(began)
	s.effects += n
	c.settled += n
}

func (c *benchmarkCluster) submitDirectly(inFlight int, request func(int) (wire.SubmitRequest, bool), latencies []time.Duration) error {
	var next atomic.Int64
	group, ctx := errgroup.WithContext(c.Context())
	for range inFlight {
		group.Go(func() error {
			for {
				i := int(next.Add(1) - 1)
				r, ok := request(i)
				if !ok {
					return nil
				}
				began := time.Now()
				e, err := c.producer.Submit(ctx, r)
				if err != nil {
					return err
				}
				if e.Outcome != events.OutcomeSucceeded {
					return fmt.Errorf("outcome = %q, want succeeded", e.Outcome)
				}
				latencies[i] = time.Since(began)
			}
		})
	}
	return group.Wait()
}

// awaitSettled waits until the ledger has settled the given number of effects.
func (c *benchmarkCluster) awaitSettled(effects int) error {
	ctx, cancel := context.WithTimeout(c.Context(), 5*time.Minute)
	defer cancel()
	for {
		status, err := c.operator.Status(ctx)
		if err != nil || status.Effects[wire.StateSettled] == int64(effects) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
