package bench

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

func (request) Kind() string { return "bench" }

// BenchmarkRiver waits for each job's completion event. River stores completions in batches, and
// holds a small batch for up to 250 ms, which limits the rate with few jobs in flight.
func BenchmarkRiver(b *testing.B) { benchmarkRiver(b, false) }

// BenchmarkRiverTx avoids that delay: each job stores its completion in a transaction of its own.
func BenchmarkRiverTx(b *testing.B) { benchmarkRiver(b, true) }

func benchmarkRiver(b *testing.B, completeInTx bool) {
	if *database == "" {
		b.Skip("needs -database")
	}
	ctx := context.Background()
	config, err := pgxpool.ParseConfig(*database)
	check(err)
	config.MaxConns = 20 // the default of DBOS
	pool, err := pgxpool.NewWithConfig(ctx, config)
	check(err)
	defer pool.Close()
	driver := riverpgxv5.New(pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: slog.New(warnings)})
	check(err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	check(err)

	var waiting sync.Map // a channel for each key in flight
	release := func(key string) {
		if done, ok := waiting.LoadAndDelete(key); ok {
			close(done.(chan struct{}))
		}
	}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[request]) error {
		check(river.RecordOutput(ctx, result))
		if completeInTx {
			check(pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
				return err
			}))
			release(job.Args.Key)
		}
		return nil
	}))
	jobs, err := river.NewClient(driver, &river.Config{
		Workers: workers,
		Queues:  map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: maxInFlight}},
		Logger:  slog.New(warnings),
		// The defaults, 100 ms and 1 s, would limit the rate.
		FetchCooldown:     river.FetchCooldownMin,
		FetchPollInterval: 20 * time.Millisecond,
	})
	check(err)
	if !completeInTx {
		completions, cancel := jobs.Subscribe(river.EventKindJobCompleted)
		defer cancel()
		go func() {
			for event := range completions {
				var r request
				check(json.Unmarshal(event.Job.EncodedArgs, &r))
				release(r.Key)
			}
		}()
	}
	check(jobs.Start(ctx))
	defer jobs.Stop(ctx)

	measure(b, func(r request) error {
		done := make(chan struct{})
		waiting.Store(r.Key, done)
		if _, err := jobs.Insert(ctx, r, nil); err != nil {
			return err
		}
		<-done
		return nil
	})
}
