package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Charge is the payload of the operation "charge".
type Charge struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"` // cents
}

// This example pays a salary. The payment is made at most once, even if a reply is lost or a
// process crashes.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	// Run and Step identify this payment, so submitting it again does not pay twice.
	result, err := c.Do(ctx, client.Request{
		Task: "march", Run: "salaries-3", Step: "pay-anna",
		Operation: "charge", Payload: Charge{Account: "anna", Amount: 250000},
	})
	if err != nil {
		log.Fatal(err) // the error explains whether the payment may have happened
	}
	switch r := result.(type) {
	case client.Settled:
		fmt.Println(r.Outcome, r.Cost["usd_cents"])
	case client.Waiting:
		fmt.Println("waiting for approval by", r.Who)
	case client.Unknown:
		fmt.Println("possibly paid: an operator must resolve it; never pay it in another way")
	case client.Refused:
		fmt.Println(r.Code, r.Field, r.Message, r.Next)
	case client.Underway:
		fmt.Println("retry with the same run and step")
	}
	// Output: succeeded 250000
}

// This example looks up the state of a step. Any process can do so if it knows the run ID and the
// step name.
func ExampleClient_Step() {
	ctx := context.Background()
	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	result, err := c.Step(ctx, "salaries-3", "pay-nobody")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result)
	// Output: refused: unknown_effect: effect_id: no such effect
}

// A step names one request. A repeat returns the same effect, and another amount is refused.
func ExampleClient_Do() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for _, cents := range []int64{4200, 4200, 9900} {
		result, err := c.Do(ctx, client.Request{
			Task: "march", Run: "invoices", Step: "pay-INV-117",
			Operation: "charge", Payload: Charge{Account: "acme", Amount: cents},
		})
		if err != nil {
			log.Fatal(err)
		}
		switch r := result.(type) {
		case client.Settled:
			fmt.Println(r.Advice, "repeat:", r.Repeat)
		case client.Refused:
			fmt.Println(r.Code)
		default:
			fmt.Println(r)
		}
	}
	// Output:
	// done repeat: false
	// done repeat: true
	// binding_mismatch
}

// Queue returns as soon as the request is stored. Any process of the same user can wait for the result.
func ExampleClient_Queue() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	request := wire.PrepareRequest{TaskID: "march", Operation: "charge", Payload: events.Raw(`{"account":"bert","amount":1400}`)}
	request.RunID, request.CausalID = new(events.RunID("orders")), new(events.CausalID("charge-1042"))
	if _, err := c.Queue(ctx, wire.SubmitRequest{PrepareRequest: request}); err != nil {
		log.Fatal(err) // it is safe to queue the same request again
	}

	result, err := c.Wait(ctx, "orders", "charge-1042")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Snapshot().Advice)
	// Output: done
}

// An executor performs each effect that the ledger sends to it.
func ExampleClient_Serve() {
	ctx := context.Background()
	c, err := client.Open(ctx, client.Config{URL: "nats://127.0.0.1:4222", KeyFile: "effectd-data/keys/executor.nk"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = c.Serve(ctx, "ship", func(ctx context.Context, job client.Job) (any, error) {
		var order struct{ Order string }
		if err := job.Payload(&order); err != nil {
			return nil, err // the payload could not be decoded, so nothing was shipped
		}
		if order.Order == "" {
			return nil, fmt.Errorf("%w: the order has no number", client.ErrNothingDone)
		}
		// Pass job.Key to the shipping service as an idempotency key.
		return map[string]string{"parcel": "p-" + order.Order}, nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
