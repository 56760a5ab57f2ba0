package embedded_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This example protects a function with a node that runs inside the program. The second start of the
// node returns the stored value.
func Example_once() {
	data, err := os.MkdirTemp("", "effectd-example-")
	exitOn(err)
	defer os.RemoveAll(data)
	ctx, logger := context.Background(), slog.New(slog.DiscardHandler)
	createRefundLedger(ctx, data, logger)
	for range 2 {
		fmt.Println(refundOrder(ctx, data, logger))
	}
	// Output:
	// calling the payment service
	// re_1 <nil>
	// re_1 <nil>
}

func refundOrder(ctx context.Context, data string, logger *slog.Logger) (string, error) {
	node, err := embedded.Start(ctx, embedded.Options{Data: data, Listen: "127.0.0.1:0", Logger: logger})
	exitOn(err)
	defer node.Stop(ctx)
	c, err := client.Open(ctx, client.Config{Data: data, User: "producer"})
	exitOn(err)
	defer c.Close()
	return client.Once(ctx, "refund", "order-7", map[string]int{"cents": 1400}, callPaymentService, client.WithClient(c))
}

func callPaymentService(context.Context) (string, error) {
	fmt.Println("calling the payment service")
	return "re_1", nil
}

// createRefundLedger runs once, at installation, because a new ledger repeats everything.
func createRefundLedger(ctx context.Context, data string, logger *slog.Logger) {
	_, err := embedded.Init(ctx, embedded.InitOptions{Data: data, Logger: logger})
	exitOn(err)
	exitOn(os.WriteFile(filepath.Join(data, "operations", "refund.yaml"), []byte("{name: refund, version: 1, payload: protected, adapter: {kind: caller}}"), 0o600))
	node, err := embedded.Start(ctx, embedded.Options{Data: data, Listen: "127.0.0.1:0", Logger: logger})
	exitOn(err)
	defer node.Stop(ctx)
	operator, err := client.Open(ctx, client.Config{Data: data, User: "operator"})
	exitOn(err)
	defer operator.Close()
	_, err = operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: wire.DefaultTask, Budgets: events.Amounts{"effects": 10_000},
		Holders: []events.Actor{"main/producer"}, ExpiresAt: time.Now().AddDate(1, 0, 0).UTC().Format(time.RFC3339)})
	exitOn(err)
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
