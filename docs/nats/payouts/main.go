// Payouts pays the orders in orders.json, and records in table.json how each has ended. To correct an
// order that was denied, declined or returned, change it in the file. One that did not fit the budget is
// repeated at the next start.
//
// The program can be killed at any moment. It saves a request before it publishes it, and the cursor
// together with the rows, so a restart only repeats the same requests and changes. After the ledger has
// been restored, it reads every row's result again, and repeats the requests that the ledger has lost.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	run     = "payouts"
	timeout = 5 * time.Second
)

var (
	servers = flag.String("server", nats.DefaultURL, "URLs of the NATS servers")
	notice  = flag.String("notice", "", `operation that announces each payment, whose effect ID is in the field "payout"`)
)

type request struct {
	Task      string         `json:"task_id"`
	Operation string         `json:"operation"`
	Run       string         `json:"run_id"`
	Step      string         `json:"causal_id"`
	Payload   map[string]any `json:"payload"`
	Replaces  string         `json:"replaces,omitzero"`
}

type row struct {
	Request  request // the newest one
	IsQueued bool
	Denied   string // why that request was denied

	EffectID, Resource, Advice string           // of the latest attempt
	Cents                      map[string]int64 // charged for each attempt, so a return's fee stays
	Announced                  string           // the last attempt that has got a notice
}

var table = struct {
	Cursor string
	Rows   map[string]*row // by step

	Restored    string // when the ledger's last known restore was confirmed
	IsRereading bool   // from that restore until the changes have been read again
}{Rows: map[string]*row{}}

type page struct {
	Items []struct {
		EffectID               string `json:"effect_id"`
		Run                    string `json:"run_id"`
		LatestAttempt          string `json:"latest_attempt"`
		ProviderRef            string `json:"provider_ref"`
		Step, Resource, Advice string
		Charged                map[string]int64
		Request                struct{ Message string }
	}
	Denied []struct {
		Run             string `json:"run_id"`
		Step            string `json:"causal_id"`
		Message, Advice string
	}
	Cursor           string
	Incomplete       bool
	DeniedIncomplete bool `json:"denied_incomplete"`
	Error            struct{ Code, Message string }
}

func main() {
	flag.Parse()
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/producer.nk")
	check(err)
	nc, err := nats.Connect(*servers, key, nats.CustomInboxPrefix("_INBOX.main.producer"), nats.Timeout(timeout),
		nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(timeout))
	check(err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(timeout))
	check(err)
	if err := load("table.json", &table); !errors.Is(err, fs.ErrNotExist) {
		check(err)
	}
	for _, r := range table.Rows {
		r.IsQueued = r.IsQueued && r.Advice != "repeat"
	}
	for {
		addOrders()
		check(os.WriteFile("table.new", encode(table), 0o600))
		check(os.Rename("table.new", "table.json"))
		if err := errors.Join(publish(js), readChanges(nc)); err != nil {
			log.Println("waiting:", err)
			time.Sleep(time.Second)
		}
	}
}

// addOrders gives each new or corrected order a request.
func addOrders() {
	var orders map[string]map[string]any
	if err := load("orders.json", &orders); err != nil {
		log.Println("cannot read orders.json:", err)
		return
	}
	for step, payload := range orders {
		switch r := table.Rows[step]; {
		case r == nil:
			addRow("payout", step, payload)
		case !table.IsRereading && r.isCorrectable() && !slices.Equal(encode(payload), encode(r.Request.Payload)):
			r.Request.Payload, r.Request.Replaces = payload, r.EffectID
			r.IsQueued, r.Denied = false, ""
		}
	}
}

func addRow(operation, step string, payload map[string]any) {
	table.Rows[step] = &row{Cents: map[string]int64{},
		Request: request{Task: "sellers", Operation: operation, Run: run, Step: step, Payload: payload}}
}

// isCorrectable reports whether the newest request has been decided, and has left the order unpaid.
func (r *row) isCorrectable() bool {
	isUnpaid := r.Advice == "new_step" || r.Advice == "repeat"
	if r.Denied != "" {
		return r.Advice == "" || isUnpaid
	}
	return isUnpaid && r.EffectID != r.Request.Replaces
}

// publish queues some saved requests, so that a burst does not delay the results. A second copy is harmless.
func publish(js jetstream.JetStream) error {
	if table.IsRereading {
		return nil
	}
	steps := slices.DeleteFunc(slices.Sorted(maps.Keys(table.Rows)), func(step string) bool { return table.Rows[step].IsQueued })
	for _, step := range steps[:min(200, len(steps))] {
		r := table.Rows[step]
		ack, err := js.Publish(context.Background(), "effects.requests.main.producer", encode(r.Request))
		if err != nil {
			return fmt.Errorf("queue %s: %w", step, err)
		}
		r.IsQueued = ack.Stream == "EFFECT_REQUESTS"
	}
	return nil
}

// readChanges applies the next page of changes to the table.
func readChanges(nc *nats.Conn) error {
	body := map[string]any{"limit": 500, "timeout_ms": 1000}
	if table.Cursor != "" {
		body["after"] = table.Cursor
	}
	m, err := nc.Request("effects.api.main.producer.effect.changes", encode(body), timeout)
	if err != nil {
		return err
	}
	var p page
	check(json.Unmarshal(m.Data, &p))
	if p.Cursor == "" {
		return fmt.Errorf("read changes: %s: %s", p.Error.Code, p.Error.Message)
	}
	if p.Incomplete {
		restored, err := findRestore(nc)
		if err != nil {
			return err
		}
		if restored != table.Restored {
			forgetResults(restored)
			return nil
		}
	}
	if isIncomplete := p.Incomplete || p.DeniedIncomplete; isIncomplete && !table.IsRereading {
		log.Println("the table may lack changes; see docs/reference/protocol.md#incomplete-pages")
	}
	apply(p)
	if table.IsRereading && len(p.Items) == 0 {
		repeatLostRequests()
	}
	return nil
}

// findRestore returns when the ledger's last restore was confirmed, or "" if it has had none.
func findRestore(nc *nats.Conn) (string, error) {
	m, err := nc.Request("effects.api.main.producer.ledger.status", []byte("{}"), timeout)
	if err != nil {
		return "", err
	}
	var status struct {
		Trusted bool
		Gaps    []struct {
			ConfirmedAt string `json:"confirmed_at"`
		}
	}
	check(json.Unmarshal(m.Data, &status))
	switch {
	case !status.Trusted:
		return "", errors.New("the ledger is unavailable, or an operator has yet to recover it")
	case len(status.Gaps) == 0:
		return "", nil
	}
	return status.Gaps[0].ConfirmedAt, nil
}

// forgetResults starts the changes again, because any result may be in the lost part of the history.
func forgetResults(restored string) {
	log.Println("the ledger was restored; reading every result again")
	for _, r := range table.Rows {
		*r = row{Request: r.Request, IsQueued: true, Announced: r.Announced, Cents: map[string]int64{}}
	}
	table.Cursor, table.Restored, table.IsRereading = "", restored, true
}

// repeatLostRequests repeats each request that the ledger lacks, even one that was paid. The operator has
// listed what the bank got, so the ledger does not send such a request again, and asks for its outcome.
func repeatLostRequests() {
	isKnown := map[any]bool{"": true} // by effect ID
	for _, r := range table.Rows {
		for id := range r.Cents {
			isKnown[id] = true
		}
	}
	for step, r := range table.Rows {
		if r.Request.Operation != "payout" && !isKnown[r.Request.Payload["payout"]] {
			delete(table.Rows, step) // it returns when its payout is done again, with that effect's new ID
		}
		if !isKnown[r.Request.Replaces] {
			r.Request.Replaces = r.EffectID
		}
		if r.EffectID == r.Request.Replaces { // both are empty for a step without an effect
			r.IsQueued, r.Denied = false, ""
		}
	}
	table.IsRereading = false
}

func apply(p page) {
	for _, e := range p.Items {
		r := table.Rows[e.Step]
		if e.Run != run || r == nil {
			continue
		}
		r.Cents[e.EffectID] = e.Charged["usd_cents"]
		if e.LatestAttempt != "" { // that attempt has the step's advice
			continue
		}
		if e.EffectID != r.EffectID {
			r.Denied = ""
		}
		r.EffectID, r.Resource, r.Advice, r.Denied = e.EffectID, e.Resource, e.Advice, cmp.Or(e.Request.Message, r.Denied)
		if r.Advice != "wait" {
			fmt.Println(e.Step, r.Advice, r.Resource, r.Cents[r.EffectID])
		}
		isPaid := r.Request.Operation == "payout" && r.Advice == "done"
		if isPaid && *notice != "" && r.Announced != r.EffectID {
			// The bank's reference names the step, because a repeated payout gets a new effect ID.
			step := e.Step + "/notice/" + cmp.Or(e.ProviderRef, r.EffectID)
			if n := table.Rows[step]; n == nil || n.Request.Payload["payout"] != r.EffectID {
				addRow(*notice, step, map[string]any{"payout": r.EffectID})
			}
			r.Announced = r.EffectID
		}
	}
	for _, d := range p.Denied {
		r := table.Rows[d.Step]
		if d.Run == run && r != nil {
			r.Denied, r.Advice = d.Message, cmp.Or(d.Advice, r.Advice)
			fmt.Println(d.Step, "denied:", d.Message)
		}
	}
	table.Cursor = p.Cursor
}

func load(file string, v any) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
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
