// Pay queues a charge for each of a number of customers, and exits. Running it again charges none of
// them a second time.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	servers := flag.String("server", nats.DefaultURL, "URLs of the NATS servers")
	count := flag.Int("count", 100, "number of payments")
	flag.Parse()
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/producer.nk")
	check(err)
	nc, err := nats.Connect(*servers, key, nats.CustomInboxPrefix("_INBOX.main.producer"), nats.Timeout(10*time.Second),
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(5*time.Second))
	check(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(err)
	for n := 1; n <= *count; n++ {
		request := fmt.Appendf(nil, `{"task_id": "shop", "operation": "charge", "run_id": "january", "causal_id": "order-%d",
			"payload": {"account": "customer-%d", "cents": 500}}`, n, n)
		for {
			ack, err := js.Publish(context.Background(), "effects.requests.main.producer", request)
			if err == nil && ack.Stream != "EFFECT_REQUESTS" {
				err = errors.New("the acknowledgement is from another stream")
			}
			if err == nil {
				break
			}
			log.Println("waiting:", err) // a second copy is harmless
			time.Sleep(time.Second)
		}
	}
	fmt.Println("queued", *count, "payments")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
