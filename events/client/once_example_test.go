package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/effectd/effectd/events/client"
)

// This example asks for the same refund twice. With `effectd dev`, it needs no client and no options.
func ExampleOnce() {
	ctx := context.Background()
	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for range 2 {
		id, err := client.Once(ctx, "refund", "order-7", map[string]int{"cents": 1400}, func(context.Context) (string, error) {
			fmt.Println("calling the payment service")
			return "re_1", nil
		}, client.WithClient(c), client.WithTask("march"))
		fmt.Println(id, err)
	}
	// Output:
	// calling the payment service
	// re_1 <nil>
	// re_1 <nil>
}
