package effecttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// searchContract defines an operation whose payload can be expensive to process. It has one payload
// field for each kind of computation that a producer can make expensive.
const searchContract = `
name: search
version: 1
payload: plain
input:
  type: object
  properties:
    filter: {$ref: "#/$defs/filter"}
    text: {type: string, pattern: "[ab]{1000}c"}
    near: {type: string, pattern: "[ab]{300}c"}
    pairs: {type: array}
    terms: {type: array}
  $defs:
    filter:
      oneOf:
        - {type: object, properties: {op: {const: and}, args: {items: {$ref: "#/$defs/filter"}}}}
        - {type: object, properties: {op: {const: or}, args: {items: {$ref: "#/$defs/filter"}}}}
        - {type: string}
resource: index
exposes: [pairs]
cost: {usd_cents: "has(payload.terms) && payload.terms.exists(a, payload.terms.exists(b, a < b)) ? 1 : 0"}
adapter: {kind: http, method: POST, url: URL/charges}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`

type costlyInput struct {
	name, payload string
	refusal       wire.Code // empty if the payload is accepted
}

func costlyInputs() []costlyInput {
	list := func(n int, item func(int) string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = item(i)
		}
		return "[" + strings.Join(items, ",") + "]"
	}
	nested := func(depth int, innermost string) string {
		return `{"filter":` + strings.Repeat(`{"op":"or","args":[`, depth) + innermost + strings.Repeat("]}", depth) + "}"
	}
	return []costlyInput{
		{"deep_filter", nested(30, `"x"`), ""},
		{"wide_filter", nested(28, `{"args":`+list(30_000, func(int) string { return "1" })+"}"), wire.InputSchemaViolation},
		{"pattern_over_limit", `{"text":"` + strings.Repeat("a", 60_000) + `"}`, wire.InvalidPayload},
		{"pattern_under_limit", `{"near":"` + strings.Repeat("a", 60_000) + `"}`, wire.InputSchemaViolation},
		{"colliding_sets", `{"pairs":` + list(4500, func(i int) string { return fmt.Sprintf("[%d,%d]", i, 9999-i) }) + "}", wire.InvalidPayload},
		{"nested_loops", `{"terms":` + list(20_000, func(int) string { return "1" }) + "}", wire.CostUnbounded},
	}
}

// newSearchFixture returns a running ledger in which the producer "greedy" may use searchContract.
func newSearchFixture(t testing.TB) *testnode.Fixture {
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("operations/search.yaml", strings.Replace(searchContract, "URL", s.URL, 1))
	r.WriteFile("effectd.yaml", "limits: {profile: service}\n")
	r.AddUser("greedy", events.RoleProducer)
	r.Start()
	task := testnode.NewTaskOpenRequest("shop", 1_000_000_000)
	task.Holders = append(task.Holders, "main/greedy")
	testnode.MustOpenTask(r, r.UserClient("operator"), task)
	return r
}

func (in costlyInput) submit(ctx context.Context, c *client.Client, step string) wire.Code {
	_, err := c.Submit(ctx, wire.SubmitRequest{Wait: wire.WaitNone, PrepareRequest: wire.PrepareRequest{
		TaskID: "shop", Operation: "search", Payload: events.Raw(in.payload), SealedContext: testnode.NewSealedContext(in.name, step)}})
	if refusal := (*wire.Error)(nil); errors.As(err, &refusal) {
		return refusal.Code
	} else if err != nil {
		return wire.Code(err.Error())
	}
	return ""
}

// Each payload that is expensive to process is accepted or refused as expected, and the ledger
// continues to serve requests afterward.
func TestCostlyPayloadsDoNotStallLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newSearchFixture(t)
	for _, in := range costlyInputs() {
		// This input is slow because it uses up the entire evaluation budget, so only the benchmark
		// submits it.
		if in.name == "pattern_under_limit" {
			continue
		}
		if got := in.submit(t.Context(), r.UserClient("greedy"), "s"); got != in.refusal {
			t.Errorf("%s: %q, want %q", in.name, got, in.refusal)
		}
	}
	r.Submit("run", "after")
}

// BenchmarkBesideCostlyPayloads reports the median latency of one producer's admissions, first
// without other load and then while another producer keeps 16 costly requests in flight.
//
// The load last raised it by a factor of at most 2.6.
func BenchmarkBesideCostlyPayloads(b *testing.B) {
	for _, in := range costlyInputs() {
		b.Run(in.name, func(b *testing.B) {
			r, step := newSearchFixture(b), 0
			admit := func() time.Duration {
				step++
				began := time.Now()
				if _, err := r.TrySubmit(testnode.NewChargeRequest("run", fmt.Sprint(step), 1), wire.WaitAdmitted); err != nil {
					b.Fatal(err)
				}
				return time.Since(began)
			}
			var alone, beside []time.Duration
			for range 300 {
				alone = append(alone, admit())
			}
			ctx, cancel := context.WithCancel(b.Context())
			var senders, started sync.WaitGroup
			defer senders.Wait()
			defer cancel()
			greedy := r.UserClient("greedy")
			started.Add(1)
			for sender := range 16 {
				senders.Go(func() {
					for n := 0; ctx.Err() == nil; n++ {
						if in.submit(ctx, greedy, fmt.Sprintf("%d-%d", sender, n)); sender == 0 && n == 0 {
							started.Done()
						}
					}
				})
			}
			started.Wait()
			for b.Loop() {
				beside = append(beside, admit())
			}
			median := func(all []time.Duration) float64 {
				slices.Sort(all)
				return all[len(all)/2].Seconds() * 1000
			}
			b.ReportMetric(median(alone), "alone-ms")
			b.ReportMetric(median(beside), "beside-ms")
			b.ReportMetric(median(beside)/median(alone), "ratio")
		})
	}
}
