// This River worker inserts a job for each JSON invoice on its standard input, and works on jobs
// until it is killed.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/effectd/effectd/docs/engines/payment"
	"github.com/effectd/effectd/events/client"
)

func main() {
	database := flag.String("database", "", "PostgreSQL `URL`")
	data := flag.String("data", "effectd-data", "data `directory` of the effectd node")
	poll := flag.Duration("poll", time.Minute, "delay between two calls for one invoice")
	flag.Parse()
	ctx := context.Background()

	ledger, err := client.Open(ctx, client.Config{Data: *data, User: "producer"})
	check(err)
	pool, err := pgxpool.New(ctx, *database)
	check(err)
	driver := riverpgxv5.New(pool)
	migrator, err := rivermigrate.New(driver, nil)
	check(err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	check(err)

	workers := river.NewWorkers()
	river.AddWorker(workers, &payWorker{payer: payment.Payer{Client: ledger, Poll: *poll}})
	jobs, err := river.NewClient(driver, &river.Config{Workers: workers, Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 16}}})
	check(err)
	check(jobs.Start(ctx))

	for input := json.NewDecoder(os.Stdin); input.More(); {
		var args payArgs
		check(input.Decode(&args))
		_, err := jobs.Insert(ctx, args, nil)
		check(err)
	}
	select {}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
