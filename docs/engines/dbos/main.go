// This DBOS worker starts a workflow for each JSON invoice on its standard input, and runs
// workflows until it is killed.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"

	"github.com/effectd/effectd/docs/engines/payment"
	"github.com/effectd/effectd/events/client"
)

func main() {
	database := flag.String("database", "", "PostgreSQL `URL`")
	data := flag.String("data", "effectd-data", "data `directory` of the effectd node")
	fork := flag.String("fork", "", "fork the workflow with this `ID` from its first step")
	flag.DurationVar(&payer.Poll, "poll", time.Minute, "delay between two calls for one invoice")
	flag.Parse()

	var err error
	payer.Client, err = client.Open(context.Background(), client.Config{Data: *data, User: "producer"})
	check(err)
	// DBOS recovers only workflows of the same version, which defaults to a hash of the binary.
	ctx, err := dbos.NewContext(context.Background(), dbos.Config{AppName: "payables", ApplicationVersion: "1", DatabaseURL: *database})
	check(err)
	dbos.RegisterWorkflow(ctx, payInvoice)
	check(dbos.Launch(ctx))

	if *fork != "" {
		_, err := dbos.ForkWorkflow[payment.Result](ctx, dbos.ForkWorkflowInput{OriginalWorkflowID: *fork})
		check(err)
	}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var invoice payment.Invoice
		check(input.Decode(&invoice))
		check(startPayment(ctx, invoice))
	}
	select {}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
