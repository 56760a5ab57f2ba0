package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"

	"github.com/effectd/effectd/events/client"
)

var benchDatabase = flag.String("database", "", "PostgreSQL `URL` for BenchmarkOnceBesideDBOS")

func emptyStep(context.Context) (string, error) { return "re_1", nil }

func oneStep(ctx dbos.Context, _ map[string]int) (string, error) {
	return dbos.RunAsStep(ctx, emptyStep)
}

// BenchmarkOnceBesideDBOS runs one empty function through [client.Once] and as the only step of a DBOS
// workflow, in alternating rounds. It adds effects of the operation "bench" to the node that the
// environment selects, so use a scratch ledger, as docs/performance.md shows.
func BenchmarkOnceBesideDBOS(b *testing.B) {
	if *benchDatabase == "" {
		b.Skip("needs -database")
	}
	engine, err := dbos.NewContext(context.Background(), dbos.Config{AppName: "bench", ApplicationVersion: "1", DatabaseURL: *benchDatabase, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	dbos.RegisterWorkflow(engine, oneStep)
	check(dbos.Launch(engine))
	defer dbos.Shutdown(engine, 2*time.Second)
	payload := map[string]int{"cents": 1400}
	calls := map[string]func(key string){
		"once/s": func(key string) {
			_, err := client.Once(b.Context(), "bench", key, payload, emptyStep)
			check(err)
		},
		"dbos/s": func(key string) {
			handle, err := dbos.RunWorkflow(engine, oneStep, payload, dbos.WithWorkflowID(key))
			check(err)
			_, err = handle.GetResult()
			check(err)
		},
	}
	for _, inFlight := range []int{1, 64} {
		b.Run(fmt.Sprint(inFlight), func(b *testing.B) {
			for _, call := range calls {
				timeCalls(call, inFlight, inFlight) // opens the connections
			}
			round, elapsed := 100+16*inFlight, map[string]time.Duration{}
			for b.Loop() {
				for _, name := range []string{"once/s", "dbos/s", "dbos/s", "once/s"} {
					elapsed[name] += timeCalls(calls[name], round, inFlight)
				}
			}
			b.ReportMetric(0, "ns/op")
			for name, d := range elapsed {
				b.ReportMetric(float64(2*round*b.N)/d.Seconds(), name)
			}
		})
	}
}

func timeCalls(call func(key string), count, inFlight int) time.Duration {
	var taken atomic.Int64
	var workers sync.WaitGroup
	start := time.Now()
	for range inFlight {
		workers.Go(func() {
			for taken.Add(1) <= int64(count) {
				call(rand.Text())
			}
		})
	}
	workers.Wait()
	return time.Since(start)
}
