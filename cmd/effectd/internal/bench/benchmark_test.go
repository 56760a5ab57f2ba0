package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

// The benchmarks in this file run each pipeline in this process so that it can be profiled:
//
//	go test -bench Settled/64 -cpuprofile FILE
//
// The "cpu-µs/op" metric is the CPU time of the whole process, including the producers. Unlike
// throughput, it is meaningful even on a busy machine.

var concurrencyLevels = []int{1, 64, 512}

func BenchmarkSettled(b *testing.B) {
	for _, n := range concurrencyLevels {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			r := openLedger(b, b.TempDir(), withStub(&ledgerPipeline{}))
			measurePipeline(b, r, n)
		})
	}
}

func BenchmarkTransport(b *testing.B) {
	for name, transport := range map[string]Transport{"http": plainHTTP, "https": {Service: "https"}, "kept": {Service: "https", KeepAlive: true}} {
		b.Run(name, func(b *testing.B) {
			measurePipeline(b, openLedger(b, b.TempDir(), &ledgerPipeline{service: webService{Transport: transport}}), 64)
		})
	}
}

func BenchmarkBare(b *testing.B) {
	r := openLedger(b, b.TempDir(), withStub(&ledgerPipeline{}))
	s, err := captureShape(b.Context(), r)
	if err != nil {
		b.Fatal(err)
	}
	if err := r.close(b.Context()); err != nil {
		b.Fatal(err)
	}
	for _, n := range concurrencyLevels {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			p, err := openBarePipeline(b.Context(), b.TempDir(), s)
			if err != nil {
				b.Fatal(err)
			}
			measurePipeline(b, p, n)
		})
	}
}

// measurePipeline settles b.N effects at the given concurrency.
func measurePipeline(b *testing.B, s pipeline, inFlight int) {
	defer func() {
		if err := s.close(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	before, err := s.usage(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	b.ResetTimer()
	spent := settleEffects(b, s, inFlight, "b", b.N)
	b.StopTimer()
	if err := s.checkSettled(b.Context(), b.N); err != nil {
		b.Fatal(err)
	}
	after, err := s.usage(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(spent.Microseconds())/float64(b.N), "cpu-µs/op")
	b.ReportMetric(float64(after.entries-before.entries)/float64(b.N), "entries/op")
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "effects/s")
}

// settleEffects settles the given number of effects and returns the CPU time used.
func settleEffects(b *testing.B, s pipeline, inFlight int, name string, effects int) time.Duration {
	l := workload{clients: s.clients(), inFlight: inFlight, wait: wire.WaitTerminal, name: name}
	var group errgroup.Group
	var taken atomic.Int64
	began := cpuTime(b)
	for w := range inFlight {
		group.Go(func() error {
			for n := 0; taken.Add(1) <= int64(effects); n++ {
				e, err := l.clients[w%len(l.clients)].Submit(b.Context(), l.newRequest(w, n))
				if err == nil {
					err = l.checkReply(&e)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
	return cpuTime(b) - began
}

// BenchmarkFeed compares a ledger that has a feed with one that does not. So that background load
// affects both equally, the rounds alternate in the order A B B A, and each ratio is the median
// over pairs of adjacent rounds. The benchmark reports these metrics:
//
//   - "rate-ratio" compares the throughput while effects are being submitted.
//   - "cpu-ratio" compares the CPU time used until the feed has caught up.
//   - "behind" is the number of events by which the feed lagged when the last effect was settled.
//
// With 64 in flight, the feed last left the rate unchanged, and took 1.08 times the CPU time.
func BenchmarkFeed(b *testing.B) { compareWithDefaults(b, embedded.Options{NoFeed: true}) }

// BenchmarkMetrics is like BenchmarkFeed, but compares a ledger that collects metrics with one that
// does not.
func BenchmarkMetrics(b *testing.B) { compareWithDefaults(b, embedded.Options{NoMetrics: true}) }

// BenchmarkBackup is like BenchmarkFeed, but compares a ledger that has a backup in object storage
// with one that has no backup. The backup is updated every 250 ms, so that it keeps up even in a
// short round. Each of the 42 rounds settles b.N effects, so -benchtime 5000x takes a few minutes. The
// store is a server in this process, unless EFFECTD_BENCH_BACKUP is set to an s3:// URL and the
// AWS_* variables are set.
//
// With 64 in flight, the last ratio was 0.88.
func BenchmarkBackup(b *testing.B) {
	compareRounds(b, func(b *testing.B, inFlight int, withBackup bool) roundResult {
		if !withBackup {
			return runRound(b, inFlight, embedded.Options{}, "")
		}
		location := os.Getenv("EFFECTD_BENCH_BACKUP")
		if location == "" {
			bucket := s3test.New(b)
			defer bucket.Clear()
			location = bucket.URL
		}
		location += "/" + rand.Text()
		result := runRound(b, inFlight, embedded.Options{}, "backup: "+location+"\nbackup_every: 250ms\n")
		log, err := offline.OpenBackup(b.Context(), location)
		if err != nil {
			b.Fatal(err)
		}
		log.Close()
		return result
	})
}

// BenchmarkKeepTrying is like BenchmarkFeed, but compares an HTTP operation with and without `keep_trying`.
//
// With 64 in flight, the last ratio was 0.92.
func BenchmarkKeepTrying(b *testing.B) {
	compareRounds(b, func(b *testing.B, inFlight int, keepsTrying bool) roundResult {
		return runRoundOn(b, inFlight, &ledgerPipeline{contract: contract + fmt.Sprintf("expires: 1h\nkeep_trying: %t\n", keepsTrying)})
	})
}

func compareWithDefaults(b *testing.B, without embedded.Options) {
	compareRounds(b, func(b *testing.B, inFlight int, withFeature bool) roundResult {
		if withFeature {
			return runRound(b, inFlight, embedded.Options{}, "")
		}
		return runRound(b, inFlight, without, "")
	})
}

func compareRounds(b *testing.B, round func(b *testing.B, inFlight int, withFeature bool) roundResult) {
	// Use the same GC target as the effectd command.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	for _, n := range concurrencyLevels {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			if b.N == 1 {
				return // skip the calibration run
			}
			var rates, spents, behinds []float64
			for pair := range roundPairs {
				var of [2]roundResult
				for _, with := range [][]int{{0, 1}, {1, 0}}[pair%2] {
					of[with] = round(b, n, with == 1)
				}
				rates = append(rates, of[0].elapsed.Seconds()/of[1].elapsed.Seconds())
				spents = append(spents, of[1].spent.Seconds()/of[0].spent.Seconds())
				behinds = append(behinds, float64(of[1].behind))
			}
			b.ReportMetric(median(rates), "rate-ratio")
			b.ReportMetric(median(spents), "cpu-ratio")
			b.ReportMetric(median(behinds), "behind")
			b.Logf("rates %.2f, processor times %.2f", rates, spents)
		})
	}
}

// roundPairs is the number of rounds to run for each of the two configurations being compared.
const roundPairs = 21

func median(of []float64) float64 {
	slices.Sort(of)
	return of[len(of)/2]
}

// A roundResult holds the measurements from settling b.N effects on one ledger.
type roundResult struct {
	elapsed, spent time.Duration
	behind         uint64
}

// runRound measures one ledger after a warm-up. Each of the tasks runs until the round ends.
func runRound(b *testing.B, inFlight int, without embedded.Options, settings string, tasks ...func(context.Context, *ledgerPipeline)) roundResult {
	return runRoundOn(b, inFlight, withStub(&ledgerPipeline{inProcess: without, settings: settings}), tasks...)
}

func runRoundOn(b *testing.B, inFlight int, unopened *ledgerPipeline, tasks ...func(context.Context, *ledgerPipeline)) (out roundResult) {
	r := openLedger(b, b.TempDir(), unopened)
	defer func() {
		if err := r.close(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, task := range tasks {
		running.Go(func() { task(ctx, r) })
	}
	settleEffects(b, r, inFlight, "warm-up", max(inFlight, 100))
	waitForFeed(b, r, !r.inProcess.NoFeed)
	runtime.GC() // collect earlier garbage so that it does not affect this round
	began, before := time.Now(), cpuTime(b)
	settleEffects(b, r, inFlight, "b", b.N)
	out.elapsed = time.Since(began)
	out.behind = waitForFeed(b, r, !r.inProcess.NoFeed)
	out.spent = cpuTime(b) - before
	return out
}

// waitForFeed waits until the feed has caught up, if the feed is enabled. It returns how far behind
// the feed was when the wait began.
func waitForFeed(b *testing.B, r *ledgerPipeline, feed bool) (behind uint64) {
	for first := true; ; first = false {
		s, err := r.operator.Status(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		if first {
			behind = s.Feed.Behind
		}
		if !feed || s.Feed.Behind == 0 && s.Feed.Last > 0 {
			return behind
		}
		time.Sleep(pollInterval)
	}
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
