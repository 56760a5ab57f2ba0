package dispatcher_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/events"
)

// An adapter renders a request, sends it once, and reports only what the response proves. In a
// node, the dispatcher claims the effect between Render and Fire.
func ExampleAdapter() {
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/orders/8" {
			panic(http.ErrAbortHandler) // close the connection without a response
		}
	}))
	defer service.Close()
	contract, err := operation.Compile("ship.yaml", []byte(`
name: ship
version: 1
input: {type: object, required: [order], properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
adapter: {kind: http, method: POST, url: "`+service.URL+`/orders/${payload.order}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
`))
	if err != nil {
		log.Fatal(err)
	}

	var adapter dispatcher.Adapter = dispatcher.NewHTTP(time.Now)
	for _, order := range []string{"7", "8"} {
		payload, err := operation.ParsePayload(events.Raw(`{"order":"` + order + `"}`))
		if err != nil {
			log.Fatal(err)
		}
		shot, err := adapter.Render(dispatcher.Send{Contract: contract, Payload: payload})
		if err != nil {
			log.Fatal(err)
		}
		if result := shot.Fire(context.Background(), time.Now().Add(time.Minute)); result.Outcome == events.OutcomeUnknown {
			fmt.Printf("order %s: unknown (%s)\n", order, result.Reason)
		} else {
			fmt.Printf("order %s: %s\n", order, result.Outcome)
		}
	}
	// Output:
	// order 7: succeeded
	// order 8: unknown (response_lost)
}
