// Outbox is the relay of a transactional outbox. It publishes the rows of the table in schema.sql to
// the request queue, and writes the ledger's advice back. It can be killed at any time.
//
//	new ──▶ sending ──▶ queued ──▶ denied, or the advice
//	 │         ▲──────────┘ the queue has lost the request
//	 └──▶ conflict
//
// Invariants:
//
//	O1  Rows are selected by their due time, never by an ID, so the order of commits does not matter.
//	O2  A row's request never changes, and its step is its key, so all copies refer to one effect.
//	O3  A row is published only after the status "sending" is on disk, so a crash of the database
//	    cannot undo a paid order. If the ledger knows the step of a new row, another request has
//	    used that step, and the row is a conflict.
//	O4  A round locks the cursor before it reads the ledger, and commits the cursor together with
//	    the rows. No change is missed, and older advice never replaces newer advice.
//	O5  If the ledger may have lost history, only an operator publishes a row again.
//	O6  The relay continues past a row that is denied, or that waits for room in the queue.
//	O7  Of the rows that wait in the queue, or for room in it, only the oldest is polled. The
//	    queue is decided in order, so the work depends on the changes and not on the backlog.
//	O8  A new row is not due before its send_at, and the relay never brings it forward.
//	O9  No session state outlasts a transaction, so the relay works behind a transaction pooler.
//	O10 The relay uses only a writable server, and leaves it after an error or a failover.
package main

import (
	"context"
	"flag"
	"log"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/effectd/effectd/events/client"
)

func main() {
	database := flag.String("database", "", "PostgreSQL `URL`")
	data := flag.String("data", "effectd-data", "data `directory` of the effectd node")
	recheck := flag.Duration("recheck", time.Minute, "delay between two lookups of a row that is not done")
	flag.Parse()

	ledger, err := client.Open(context.Background(), client.Config{Data: *data, User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	config, err := parseConfig(*database)
	if err != nil {
		log.Fatal(err)
	}
	r := relay{ledger: ledger, recheck: *recheck}
	for {
		log.Print(withPrimary(context.Background(), config, r.runRounds))
		time.Sleep(time.Second)
	}
}

// runRounds runs rounds until one fails.
func (r relay) runRounds(ctx context.Context, conn *pgx.Conn) error {
	for {
		var isBusy bool
		round, cancel := context.WithTimeout(ctx, 5*time.Minute)
		err := pgx.BeginFunc(round, conn, func(tx pgx.Tx) (err error) {
			isBusy, err = r.runRound(round, tx)
			return err
		})
		cancel()
		if err != nil {
			return err
		}
		if !isBusy {
			time.Sleep(200 * time.Millisecond)
		}
	}
}
