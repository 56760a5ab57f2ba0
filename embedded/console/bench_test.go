package console_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// submitPaymentBurst submits payments 64 at a time, and returns the throughput and the CPU time per
// payment.
func (f *fixture) submitPaymentBurst(run string, most int, d time.Duration) (rate float64, each time.Duration) {
	f.Helper()
	spent := f.cpuTime()
	var count atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for worker := range 64 {
		all.Go(func() {
			for i := 0; time.Since(began) < d && count.Load() < int64(most); i++ {
				r, step := events.RunID(fmt.Sprint(run, began.UnixNano())), events.CausalID(fmt.Sprint(worker, "-", i))
				_, err := f.clientAs("producer").Submit(f.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "charge",
					Payload: events.CanonicalOf(map[string]any{"account": "a", "amount": 1}), SealedContext: wire.SealedContext{RunID: &r, CausalID: &step}}, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
				if err != nil {
					f.Error(err)
					return
				}
				count.Add(1)
			}
		})
	}
	all.Wait()
	return float64(count.Load()) / time.Since(began).Seconds(), (f.cpuTime() - spent) / time.Duration(max(1, count.Load()))
}

// cpuTime returns the CPU time that this process has used.
func (f *fixture) cpuTime() time.Duration {
	f.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		f.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// simulateLivePage simulates a live page by refetching path on every refresh event.
func (b *browser) simulateLivePage(ctx context.Context, path string, reads *atomic.Int64) {
	_ = b.streamEvents(ctx, "/live", func() bool {
		b.send(http.MethodGet, path, nil, "X-Live", "1")
		reads.Add(1)
		return true
	})
}

// BenchmarkPages measures how long each page takes to load. The ledger has 900 pending approvals
// and 100,000 effects across 20 operations, and 1% of those effects are unknown. Set
// EFFECTD_BENCH_EFFECTS to change the number of effects.
//
// The benchmark also checks the numbers that the pages show, and measures how much 200 open live
// pages reduce throughput.
//
// With 100,000 effects, of which 1,000 were unknown, a page took 0.1 to 0.6 s of CPU time, and a CSV export 33 s.
func BenchmarkPages(b *testing.B) {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("EFFECTD_BENCH_EFFECTS"), "100000"))
	if err != nil {
		b.Fatal(err)
	}
	w := newLargeFixture(b, size, 900) // close to the per-principal limit
	w.checkCountsAndTotals()
	waiting, err := w.clientAs("approver").Pending(b.Context(), wire.PendingRequest{Limit: events.MaxBatch})
	if err != nil {
		b.Fatal(err)
	}
	batch := url.Values{}
	for _, x := range waiting.Pending {
		batch.Add("effect", string(x.EffectID))
	}
	for _, page := range []struct{ name, who, path string }{
		{"needs", "operator", "/"}, {"effects", "operator", "/effects"}, {"filtered", "operator", "/effects?state=settled&resource=nobody"},
		{"spend", "operator", "/spend"}, {"search", "operator", "/effects?search=nobody"},
		{"sorted", "operator", "/effects?sort=-amount"}, {"named", "operator", "/effects?sort=effect&state=settled"},
		{"costly", "operator", "/effects?min_cost=USD+40&since=30d&timezone=Europe/Berlin"}, {"producer", "producer", "/effects"},
		{"subtree", "operator", "/effects?task=company"}, {"effect", "operator", "/effects/" + string(w.unknownEffectID())},
		{"approvals", "operator", "/approvals"}, {"tasks", "operator", "/tasks"}, {"task", "operator", "/task?id=company"},
		{"operations", "operator", "/operations"}, {"operation", "operator", "/operations/op00"}, {"pause", "operator", "/pause?scope=tenant:"},
		{"approver", "approver", "/"}, {"inbox", "approver", "/approvals"}, {"sign", "approver", "/approvals/sign?" + batch.Encode()},
		{"log", "auditor", "/log"}, {"policy", "auditor", "/policy"}, {"export", "auditor", "/effects.csv"},
	} {
		user := w.newSignedInBrowser(page.who)
		b.Run(page.name, func(b *testing.B) {
			began := w.cpuTime()
			for b.Loop() {
				if status, text := user.get(page.path); status != http.StatusOK {
					b.Fatal(text)
				}
			}
			b.ReportMetric(float64((w.cpuTime()-began).Microseconds())/1000/float64(b.N), "cpu-ms/op")
		})
	}
	user := w.newSignedInBrowser("operator")
	b.Run("followed", func(b *testing.B) {
		const d = 16 * time.Second
		rate, before := w.submitPaymentBurst("before", 1<<30, d)
		ctx, leave := context.WithCancel(b.Context())
		var reads atomic.Int64
		for i := range 200 {
			go user.simulateLivePage(ctx, []string{"/", "/effects"}[i%2], &reads)
		}
		followed, during := w.submitPaymentBurst("during", 1<<30, d)
		leave()
		// measure again, since a larger ledger is slower
		again, after := w.submitPaymentBurst("after", 1<<30, d)
		b.ReportMetric((rate+again)/2, "alone/s")
		b.ReportMetric(followed, "followed/s")
		b.ReportMetric(float64((before+after).Microseconds())/2, "cpu-µs/alone")
		b.ReportMetric(float64(during.Microseconds()), "cpu-µs/followed")
		b.ReportMetric(float64(reads.Load())/d.Seconds(), "reads/s")
	})
}
