// Follow queues a note for each argument, and prints what becomes of each request.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const run = "notes"

type effect struct {
	Run    string `json:"run_id"`
	Step   string `json:"causal_id"`
	Advice string
}

type reply struct {
	effect
	Items      []effect
	Cursor     string
	Incomplete bool
	Error      *struct {
		Code, Message string
		Request       struct{ State, Code, Advice string }
	}
}

// The cursor is stored together with the statuses, so that it is never ahead of them.
var state = struct {
	Cursor string            `json:"cursor"`
	Status map[string]string `json:"status"`
}{Status: map[string]string{}}

func main() {
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/producer.nk")
	check(err)
	nc, err := nats.Connect(os.Getenv("NATS_URL"), key, nats.CustomInboxPrefix("_INBOX.main.producer"), nats.Timeout(time.Minute))
	check(err)
	if stored, err := os.ReadFile("state.json"); !errors.Is(err, fs.ErrNotExist) {
		check(errors.Join(err, json.Unmarshal(stored, &state)))
	}
	for _, step := range os.Args[1:] {
		if status := state.Status[step]; status == "" || status == "repeat" {
			publish(nc, step)
		}
	}
	for {
		request := map[string]any{"timeout_ms": 1000}
		if state.Cursor != "" {
			request["after"] = state.Cursor
		}
		page := call(nc, "effect.changes", request)
		for _, e := range page.Items {
			if e.Run == run {
				record(e.Step, e.Advice)
			}
		}
		for step, status := range state.Status {
			if page.Incomplete || len(page.Items) == 0 && status == "queued" {
				lookUp(nc, step, page.Incomplete)
			}
		}
		state.Cursor = page.Cursor
		check(os.WriteFile("state.new", encode(state), 0o600))
		check(os.Rename("state.new", "state.json"))
	}
}

func publish(nc *nats.Conn, step string) {
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	check(err)
	_, err = js.Publish(context.Background(), "effects.requests.main.producer", encode(map[string]any{
		"task_id": "press", "operation": "note", "run_id": run, "causal_id": step,
		"payload": map[string]any{"name": step, "text": "Hello."},
	}))
	check(err)
	record(step, "queued")
}

// lookUp finds denials, which create no effect and are therefore not among the changes.
func lookUp(nc *nats.Conn, step string, incomplete bool) {
	switch r := call(nc, "effect.get", map[string]any{"run_id": run, "causal_id": step}); {
	case r.Error == nil:
		record(step, r.Advice)
	case state.Status[step] != "queued": // keep a result that the ledger no longer has
	case r.Error.Request.Advice != "": // it may have happened in spite of the denial
		record(step, r.Error.Request.Advice)
	case r.Error.Request.State == "denied":
		record(step, "denied: "+r.Error.Request.Code)
	case r.Error.Request.State == "" && incomplete: // the ledger may have lost its effect
		record(step, "ask_operator")
	case r.Error.Request.State == "": // nothing is proven, and a second copy is harmless
		publish(nc, step)
	}
}

func call(nc *nats.Conn, verb string, request any) (r reply) {
	m, err := nc.Request("effects.api.main.producer."+verb, encode(request), time.Minute)
	check(err)
	check(json.Unmarshal(m.Data, &r))
	if r.Error != nil && r.Error.Code != "unknown_effect" {
		log.Fatalf("%s: %s: %s", verb, r.Error.Code, r.Error.Message)
	}
	return r
}

func record(step, status string) {
	if state.Status[step] != status {
		state.Status[step] = status
		fmt.Println(step, status)
	}
}

func encode(v any) []byte {
	data, err := json.Marshal(v)
	check(err)
	return data
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
