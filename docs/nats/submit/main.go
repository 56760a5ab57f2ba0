// Submit requests one note, and prints the reply. Running it again publishes no second note.
package main

import (
	"cmp"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

func main() {
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/producer.nk")
	check(err)
	nc, err := nats.Connect(cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL), key, nats.CustomInboxPrefix("_INBOX.main.producer"))
	check(err)
	defer nc.Close()
	request := `{"task_id": "press", "operation": "note", "run_id": "monday", "causal_id": "second",
		"payload": {"name": "again", "text": "Hello from Go."}, "wait": "terminal"}`
	reply, err := nc.Request("effects.api.main.producer.effect.submit", []byte(request), time.Minute)
	check(err) // without a reply, send the same request again
	fmt.Println(string(reply.Data))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
