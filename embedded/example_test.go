package embedded_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This example creates a ledger, runs its node inside the program, and submits the same step twice.
// The service receives one request.
func Example() {
	must := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Println("the service received", r.Method, r.URL)
	}))
	defer service.Close()

	data, err := os.MkdirTemp("", "effectd-example-")
	must(err)
	defer os.RemoveAll(data)
	_, err = embedded.Init(ctx, embedded.InitOptions{Data: data, Logger: quiet})
	must(err)
	must(os.WriteFile(filepath.Join(data, "operations", "ship.yaml"), []byte(`
name: ship
version: 1
input: {type: object, required: [order], additionalProperties: false, properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
timeout: 60s
adapter: {kind: http, method: POST, url: `+service.URL+`/shipments}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
`), 0o600))

	node, err := embedded.Start(ctx, embedded.Options{Data: data, Listen: "127.0.0.1:0", Logger: quiet})
	must(err)
	defer func() { must(node.Stop(ctx)) }()

	operator, err := client.Open(ctx, client.Config{Data: data, User: "operator"})
	must(err)
	defer operator.Close()
	_, err = operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: "orders", Budgets: events.Amounts{"effects": 10},
		Holders: []events.Actor{"main/producer"}, ExpiresAt: time.Now().Add(time.Hour).UTC().Format(time.RFC3339)})
	must(err)

	producer, err := client.Open(ctx, client.Config{Data: data, User: "producer"})
	must(err)
	defer producer.Close()
	for range 2 {
		result, err := producer.Do(ctx, client.Request{Task: "orders", Run: "order-7", Step: "ship",
			Operation: "ship", Payload: map[string]string{"order": "7"}})
		must(err)
		fmt.Println(result.Snapshot().Outcome)
	}
	// Output:
	// the service received POST /shipments
	// succeeded
	// succeeded
}
