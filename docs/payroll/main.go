// Payroll pays the March salaries. Running it again does not pay anyone twice.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/effectd/effectd/events/client"
)

// Order is the payload of the operation "pay".
type Order struct {
	Invoice string `json:"invoice"`
	To      string `json:"to"`
	Cents   int64  `json:"cents"`
}

func main() {
	c, err := client.Open(context.Background(), client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for _, o := range []Order{{"march-anna", "Anna", 250000}, {"march-bert", "Bert", 240000}} {
		if err := pay(c, o); err != nil {
			log.Fatal(err)
		}
	}
}

func pay(c *client.Client, o Order) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	result, err := c.Do(ctx, client.Request{Task: "march", Run: "salaries-march", Step: o.Invoice, Operation: "pay", Payload: o})
	if err != nil {
		return err // no reply; run the program again
	}
	switch r := result.(type) {
	case client.Settled:
		fmt.Println(o.To, r) // the outcome, the cost and any later contradiction
	case client.Waiting:
		fmt.Println(o.To, "is waiting for approval; run the program again later")
	case client.Unknown:
		fmt.Println(o.To, "may have been paid; do not pay another way until an operator has checked this payment")
	case client.Refused:
		fmt.Println(o.To, r.Message+":", r.Next)
	case client.Underway:
		fmt.Println(o.To, "is still in flight; run the program again")
	}
	return nil
}
