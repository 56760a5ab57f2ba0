// Package bench measures other engines under the load of `effectd bench`. Each call stores a new
// request, runs one empty step, and returns once the step's result is stored.
package bench

import (
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	database = flag.String("database", "", "`URL` of a scratch PostgreSQL database, for DBOS and River")
	duration = flag.Duration("duration", 5*time.Second, "how long to run each number of calls in flight")
)

const (
	maxInFlight = 512
	result      = "re_1"
)

var warnings = slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})

type request struct {
	Key   string `json:"key"`
	Cents int    `json:"cents"`
}

// measure reports the rate of call with 1, 64 and 512 calls in flight.
func measure(b *testing.B, call func(request) error) {
	for _, inFlight := range []int{1, 64, maxInFlight} {
		b.Run(fmt.Sprint(inFlight), func(b *testing.B) {
			repeat(call, inFlight, *duration/5) // opens the connections
			var calls int64
			for b.Loop() {
				calls += repeat(call, inFlight, *duration)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(calls)/b.Elapsed().Seconds(), "calls/s")
		})
	}
}

// repeat starts calls for d, waits for all of them, and returns their number.
func repeat(call func(request) error, inFlight int, d time.Duration) int64 {
	var calls atomic.Int64
	var callers sync.WaitGroup
	end := time.Now().Add(d)
	for range inFlight {
		callers.Go(func() {
			for time.Now().Before(end) {
				check(call(request{Key: rand.Text(), Cents: 1400}))
				calls.Add(1)
			}
		})
	}
	callers.Wait()
	return calls.Load()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
