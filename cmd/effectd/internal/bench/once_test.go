package bench

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

var (
	onceProgram   = flag.String("once.program", "", "the effectd `binary` that BenchmarkOnceMemory runs")
	onceKeys      = flag.Int("once.keys", 1_000_000, "the number of keys in BenchmarkOnceMemory")
	onceProtected = flag.Bool("once.protected", false, "protect the payloads in BenchmarkOnceMemory, as effectd dev does")
)

// callerContract has the input, resource and cost of [contract].
var callerContract = strings.Replace(contract[:strings.Index(contract, "concurrency:")], "name: charge", "name: own", 1) + "adapter: {kind: caller}\n"

// BenchmarkOnce compares [client.Once] with `effect.submit` on one node, in alternating rounds. With
// the service "none", neither does any work. With "http", both post to a server on loopback.
//
// On 2 Xeon cores at 2 GHz, version 0.9.0 had the ratios 0.89 and 0.68 over NATS, with 1 and 64 in flight, and
// 0.90 and 0.76 over HTTP.
func BenchmarkOnce(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as in the binary
	for _, service := range []string{"none", "http"} {
		for _, api := range []string{"nats", "http"} {
			for _, n := range []int{1, 64} {
				b.Run(fmt.Sprintf("service=%s/api=%s/%d", service, api, n), func(b *testing.B) {
					lp, act := openOncePipeline(b, service, api)
					compareOnce(b, lp, act, n)
				})
			}
		}
	}
}

// openOncePipeline returns a ledger with both operations, and a function that does the adapter's work.
func openOncePipeline(b *testing.B, service, api string) (*ledgerPipeline, func() error) {
	lp, act := withStub(&ledgerPipeline{api: anyPort}), func() error { return nil }
	if service == "http" {
		lp = &ledgerPipeline{api: anyPort, contract: contract, service: webService{Transport: Transport{KeepAlive: true}}}
		sdk := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
		act = func() error {
			response, err := sdk.Post(lp.service.url, "application/json", bytes.NewReader(chargePayload))
			if err != nil {
				return err
			}
			defer response.Body.Close()
			_, err = io.Copy(io.Discard, response.Body)
			return err
		}
	}
	openLedger(b, b.TempDir(), lp)
	b.Cleanup(func() { stopOn(b, lp.close(context.Background())) })
	stopOn(b, os.WriteFile(filepath.Join(lp.node.Ready().Data, "operations", "own.yaml"), []byte(callerContract+"payload: plain\n"), 0o600))
	stopOn(b, lp.node.Reload(b.Context()))
	if api == "http" {
		stopOn(b, lp.switchToHTTP(b.Context()))
	}
	return lp, act
}

func compareOnce(b *testing.B, lp *ledgerPipeline, act func() error, inFlight int) {
	ctx, round := b.Context(), 100+16*inFlight
	submits := newSubmitCalls(ctx, lp.producers)
	firsts, repeats := newOnceCalls(ctx, lp.producers, act), newOnceCalls(ctx, lp.producers, nil)
	for b.Loop() {
		stopOn(b, alternate(func() error { return submits.run(round, inFlight) }, func() error { return firsts.run(round, inFlight) }))
	}
	before, err := lp.usage(ctx)
	stopOn(b, err)
	stopOn(b, repeats.run(firsts.calls, inFlight))
	after, err := lp.usage(ctx)
	stopOn(b, err)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(submits.perSecond(), "submit/s")
	b.ReportMetric(firsts.perSecond(), "once/s")
	b.ReportMetric(firsts.perSecond()/submits.perSecond(), "ratio")
	b.ReportMetric(repeats.perSecond(), "repeat/s")
	b.ReportMetric(float64(after.entries-before.entries), "entries-of-repeats")
}

// BenchmarkOnceMemory reports the peak memory of a node that performs many keys, and of its successor,
// which repeats the oldest tenth.
//
// Over 100,000 keys, the resident memory of version 0.9.0 stayed between 189 and 215 MiB.
func BenchmarkOnceMemory(b *testing.B) {
	if *onceProgram == "" {
		b.Skip("needs -once.program")
	}
	for b.Loop() {
		g := ledgerPipeline{program: *onceProgram, data: b.TempDir(), contract: callerContract + "payload: plain\n"}
		if *onceProtected {
			g.contract = callerContract + "payload: protected\n"
		}
		b.Cleanup(func() { g.close(b.Context()) })
		stopOn(b, g.open(b.Context()))
		measureOnceMemory(b, &g, "once", *onceKeys, func() error { return nil })
		g.kill()
		stopOn(b, g.start(b.Context()))
		stopOn(b, g.connect())
		measureOnceMemory(b, &g, "repeat", *onceKeys/10, nil)
	}
}

func measureOnceMemory(b *testing.B, g *ledgerPipeline, name string, keys int, act func() error) {
	calls := newOnceCalls(b.Context(), g.producers, act)
	var resident []int64
	for range 10 {
		stopOn(b, calls.run(keys/10, 64))
		size, err := g.process.Resident()
		stopOn(b, err)
		resident = append(resident, size>>20)
	}
	b.Logf("%s: resident MiB after each tenth: %v", name, resident)
	peak, err := g.process.Peak()
	stopOn(b, err)
	b.ReportMetric(float64(peak>>20), name+"-peak-MiB")
	b.ReportMetric(calls.perSecond(), name+"/s")
}

// newSubmitCalls returns calls that submit an effect, which must succeed.
func newSubmitCalls(ctx context.Context, clients []*client.Client) *timedCalls {
	load := workload{name: "submit", wait: wire.WaitTerminal}
	return &timedCalls{clients: clients, call: func(c *client.Client, n int) error {
		e, err := c.Submit(ctx, load.newRequest(0, n))
		if err != nil {
			return err
		}
		return load.checkReply(&e)
	}}
}

// newOnceCalls returns calls that must run act, or that must be repeats if act is nil.
func newOnceCalls(ctx context.Context, clients []*client.Client, act func() error) *timedCalls {
	return &timedCalls{clients: clients, call: func(c *client.Client, n int) error {
		var e wire.Effect
		key, ran := fmt.Sprint("order-", n), false
		value, err := client.Once(ctx, "own", key, chargePayload, func(context.Context) (string, error) {
			ran = true
			if act == nil {
				return "", nil
			}
			return key, act()
		}, client.WithClient(c), client.WithTask(string(taskID)), client.WithSnapshot(&e))
		if err != nil {
			return err
		}
		if value != key || ran != (act != nil) || e.Advice != wire.AdviceDone {
			return fmt.Errorf("%w: %s has the value %q and the advice %q (ran: %v)", errUnexpectedReply, key, value, e.Advice, ran)
		}
		return nil
	}}
}

// timedCalls makes consecutively numbered calls, and adds up their time over several rounds.
type timedCalls struct {
	clients []*client.Client
	call    func(c *client.Client, n int) error
	calls   int
	elapsed time.Duration
}

func (t *timedCalls) run(count, inFlight int) error {
	var taken atomic.Int64
	var workers errgroup.Group
	start := time.Now()
	for worker := range inFlight {
		workers.Go(func() error {
			for n := int(taken.Add(1)); n <= count; n = int(taken.Add(1)) {
				if err := t.call(t.clients[worker%len(t.clients)], t.calls+n); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := workers.Wait()
	t.calls, t.elapsed = t.calls+count, t.elapsed+time.Since(start)
	return err
}

func (t *timedCalls) perSecond() float64 { return float64(t.calls) / t.elapsed.Seconds() }

func stopOn(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
