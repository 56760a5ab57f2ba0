// Follow queues a note for each argument, and prints what becomes of each step.
package main

import (
	"cmp"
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

const (
	run     = "notes"
	timeout = 10 * time.Second
)

// A request is queued or denied. Only a denial in a page of changes has the IDs.
type request struct {
	Run                 string `json:"run_id"`
	Step                string `json:"causal_id"`
	EffectID            string `json:"effect_id"`
	State, Code, Advice string
}

// describe returns a denial's advice, which it has if the step may have happened nevertheless, or else its code.
func (r request) describe() string { return cmp.Or(r.Advice, "denied: "+r.Code) }

type effect struct {
	ID            string `json:"effect_id"`
	Run           string `json:"run_id"`
	LatestAttempt string `json:"latest_attempt"`
	Step, Advice  string
	Request       request
}

type reply struct {
	effect
	Items            []effect
	Denied           []request
	Cursor           string
	Incomplete       bool
	DeniedIncomplete bool `json:"denied_incomplete"`
	Error            struct {
		Code, Message string
		Request       request
		Effect        effect
	}
}

// The cursor is stored together with the statuses, so that it is never ahead of them.
var state = struct {
	Cursor string            `json:"cursor"`
	Status map[string]string `json:"status"`
}{Status: map[string]string{}}

// mayBeLost is set until the queued steps have been checked for a lost request or denial.
var mayBeLost = true

func main() {
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/producer.nk")
	check(err)
	nc, err := nats.Connect(os.Getenv("NATS_URL"), key, nats.CustomInboxPrefix("_INBOX.main.producer"), nats.Timeout(timeout),
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(5*time.Second))
	check(err)
	if stored, err := os.ReadFile("state.json"); !errors.Is(err, fs.ErrNotExist) {
		check(errors.Join(err, json.Unmarshal(stored, &state)))
	}
	var unpublished []string
	for _, step := range os.Args[1:] {
		if status := state.Status[step]; status == "" || status == "repeat" {
			unpublished = append(unpublished, step)
		}
	}
	for {
		// Publishing in portions keeps a large burst from delaying the results.
		for range min(200, len(unpublished)) {
			publish(nc, unpublished[0])
			unpublished = unpublished[1:]
		}
		readChanges(nc)
		check(os.WriteFile("state.new", encode(state), 0o600))
		check(os.Rename("state.new", "state.json"))
	}
}

func readChanges(nc *nats.Conn) {
	body := map[string]any{"limit": 500, "timeout_ms": 1000}
	if state.Cursor != "" {
		body["after"] = state.Cursor
	}
	page := call(nc, "effect.changes", body)
	for _, e := range page.Items {
		switch {
		case e.Run != run, e.LatestAttempt != "":
		case state.Status[e.Step] == "denied: binding_mismatch": // the effect belongs to a different request
		case e.Request.State == "denied":
			record(e.Step, e.Request.describe())
		default:
			record(e.Step, e.Advice)
		}
	}
	for _, d := range page.Denied {
		// Keep the status of a step that has an effect, or had one before a restore.
		if d.Run == run && d.EffectID == "" && state.Status[d.Step] != "done" {
			record(d.Step, d.describe())
		}
	}
	mayBeLost = mayBeLost || page.DeniedIncomplete
	checksQueued := mayBeLost && len(page.Items)+len(page.Denied) == 0
	for step, status := range state.Status {
		if isOpen := checksQueued && status == "queued"; isOpen || page.Incomplete {
			lookUp(nc, step, page.Incomplete)
		}
	}
	mayBeLost = mayBeLost && !checksQueued
	state.Cursor = page.Cursor
}

// publish publishes until the queue has the request. A full queue or a lost reply is a reason to wait,
// and a second copy is harmless.
func publish(nc *nats.Conn, step string) {
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(timeout))
	check(err)
	body := map[string]any{
		"task_id": "press", "operation": "note", "run_id": run, "causal_id": step,
		"payload": map[string]any{"name": step, "text": "Hello."},
	}
	for {
		ack, err := js.Publish(context.Background(), "effects.requests.main.producer", encode(body))
		if err == nil && ack.Stream != "EFFECT_REQUESTS" {
			err = errors.New("the acknowledgement is from another stream")
		}
		if err == nil {
			record(step, cmp.Or(state.Status[step], "queued")) // a repeat may cause no change
			return
		}
		if errors.Is(err, &jetstream.APIError{ErrorCode: 10054}) { // the request is too large
			log.Fatal(err)
		}
		pause(err.Error())
	}
}

// lookUp asks about a step whose ending the changes may lack.
func lookUp(nc *nats.Conn, step string, incomplete bool) {
	r := call(nc, "effect.get", map[string]any{"run_id": run, "causal_id": step, "wait": "admitted", "timeout_ms": 100})
	e := cmp.Or(r.effect, r.Error.Effect)
	switch newest := cmp.Or(e.Request, r.Error.Request); {
	case e.ID != "" && [2]string{e.Run, e.Step} != [2]string{run, step}:
		pause("the reply is about another step")
		lookUp(nc, step, incomplete)
	case e.ID == "" && state.Status[step] != "queued": // keep a result that the ledger no longer has
	case newest.State == "denied":
		record(step, newest.describe())
	case newest.State == "queued":
		record(step, "queued")
	case e.ID == "" && incomplete: // the ledger may have lost its effect
		record(step, "ask_operator")
	case e.ID == "": // nothing is proven
		publish(nc, step)
	default:
		record(step, e.Advice)
	}
}

// call repeats a read until a node answers it.
func call(nc *nats.Conn, verb string, body any) reply {
	for {
		m, err := nc.Request("effects.api.main.producer."+verb, encode(body), timeout)
		if err != nil {
			pause(err.Error())
			continue
		}
		var r reply
		check(json.Unmarshal(m.Data, &r))
		switch code := r.Error.Code; {
		case code == "", code == "unknown_effect", r.Error.Effect.ID != "":
			return r
		case code == "ledger_unavailable", code == "quota_exceeded", code == "wait_timeout":
			pause(r.Error.Message)
		default:
			log.Fatalf("%s: %s: %s", verb, code, r.Error.Message)
		}
	}
}

func record(step, status string) {
	if state.Status[step] != status {
		state.Status[step] = status
		fmt.Println(step, status)
	}
}

func pause(reason string) {
	log.Println("waiting:", reason)
	time.Sleep(250 * time.Millisecond)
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
