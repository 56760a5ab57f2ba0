package worldsim

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// This file holds the runs in which the owner writes the operation's file in a hurry, reads no
// warning, and never writes `because` (invariant X27). The service ignores idempotency keys, stands
// behind a router, and may ignore the filter of its list.

var (
	hurriedFileRefused = expect("a file that was written in a hurry was refused")
	routerAnswered     = expect("a router answered for the service")
	filterIgnored      = expect("a list showed the charges of other keys")
)

// A part is a place in the file for which the owner chooses a form.
type part int

const (
	errorRule   part = iota // the last rule of `outcomes`
	findingRule             // the query's rule for a charge
	absenceTest             // the condition of the query's rule for an absence
	absenceVerdict
	partCount
)

// A form is one way to write a part.
type form struct {
	part      part
	text      string
	isForList bool
	isUnsafe  bool // with this service, it pays twice or records a false outcome
}

const (
	paidItem     = `outcome: succeeded, provider_ref: 'response.json.data[0].id'`
	itemsWithKey = `response.json.data.filter(c, c.key == idempotency_key && c.status == "paid")`
)

var forms = []form{
	{errorRule, `when: response.status == 429, outcome: no_effect, retry: true`, false, false},
	{errorRule, `when: 'response.status in [400, 429]', outcome: no_effect`, false, false},
	{errorRule, `when: response.status >= 500, outcome: no_effect, retry: true`, false, true},
	{errorRule, `when: response.status >= 400, outcome: no_effect`, false, true},
	{errorRule, `when: response.status != 200, outcome: failed, cost: {usd_cents: "0"}`, false, true},
	{errorRule, `when: 'response.status in [429, 504]', outcome: no_effect, retry: true`, false, true},
	{errorRule, `when: 'response.status / 100 == 5', outcome: no_effect, retry: true`, false, true},
	{errorRule, `when: 'true', outcome: no_effect, retry: true`, false, true},
	{errorRule, `when: '!has(response.json.id)', outcome: no_effect`, false, true},
	{errorRule, `when: has(response.json.error), outcome: no_effect, retry: true`, false, true},
	{errorRule, `when: 'response.status == 500 && response.json.error == "internal"', outcome: no_effect, retry: true`, false, true},

	{findingRule, `when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded, provider_ref: response.json.id`, false, false},
	{findingRule, `when: 'size(response.json.id) > 0 && response.json.status == "paid"', outcome: succeeded`, false, false},
	{findingRule, `when: 'response.status == 200 && size(` + itemsWithKey + `) > 0', outcome: succeeded, provider_ref: '` + itemsWithKey + `[0].id'`, true, false},
	{findingRule, `when: response.status == 200 && size(response.json.data) > 0, ` + paidItem, true, true},
	{findingRule, `when: 'response.json.data[0].status == "paid"', ` + paidItem, true, true},
	{findingRule, `when: 'response.json.data.exists(c, c.amount == payload.amount)', ` + paidItem, true, true},
	{findingRule, `when: 'response.status == 200 && response.json.data != []', outcome: succeeded`, true, true},
	{findingRule, `when: 'response.json.data.all(c, c.key == idempotency_key)', outcome: succeeded`, true, true},
	{findingRule, `when: 'size(response.json.data) > 0 && idempotency_key != ""', ` + paidItem, true, true},
	{findingRule, `when: 'response.json.data.exists(c, c.key == idempotency_key || c.amount == payload.amount)', outcome: succeeded`, true, true},

	{absenceTest, `'response.status == 404 && response.json.error == "no_such_charge"'`, false, false},
	{absenceTest, `'response.status == 200 && !response.json.data.exists(c, c.key == idempotency_key)'`, true, false},
	{absenceTest, `response.status == 200 && size(response.json.data) == 0`, true, false},
	{absenceTest, `response.status == 404`, false, true},
	{absenceTest, `'response.status in [404, 410]'`, false, true},
	{absenceTest, `response.status != 200`, false, true},
	{absenceTest, `response.status >= 400 && response.status < 500`, false, true},
	{absenceTest, `'!has(response.json.id)'`, false, true},
	{absenceTest, `'response.status == 404 || response.json.error == "no_such_charge"'`, false, true},
	{absenceTest, `response.status == 404 || size(response.json.data) == 0`, true, true},
	{absenceTest, `'!has(response.json.data) || size(response.json.data) == 0'`, true, true},

	{absenceVerdict, `outcome: no_effect, retry: true`, false, false},
	{absenceVerdict, `outcome: no_effect`, false, false},
	{absenceVerdict, `outcome: failed, cost: {usd_cents: "0"}`, false, false},
	{absenceVerdict, `not_found: true`, false, false},
}

// A hurriedFile has a form for each part.
type hurriedFile [partCount]form

const hurriedText = `name: pay
version: %d
input:
  type: object
  required: [invoice, vendor, amount]
  additionalProperties: false
  properties: {invoice: {type: string}, vendor: {type: string}, amount: {type: integer}}
resource: vendor/${payload.vendor}
exposes: [invoice, vendor, amount]
cost: {usd_cents: payload.amount}
timeout: %v
expires: 10m
keep_trying: true
adapter: {kind: http, method: POST, url: "https://pay.example/charges?key=${idempotency_key}"}
outcomes:
  - {when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded, means: completed, provider_ref: response.json.id}
  - {%s}
reconcile:
  query: {url: "https://pay.example/charges?key=${idempotency_key}"}
  rules:
    - {%s}
    - {when: %s, %s}
  not_found_is_conclusive: %v
  settling_window: %v
  auto: true
`

func (f hurriedFile) propose(number int) *operation.Contract {
	verdict := f[absenceVerdict].text
	text := fmt.Sprintf(hurriedText, number, sendTimeout, f[errorRule].text, f[findingRule].text, f[absenceTest].text, verdict,
		strings.HasPrefix(verdict, "not_found"), settlingWindow)
	return must(operation.Propose("pay.yaml", []byte(text)))
}

func (f hurriedFile) isRefused() bool { return len(f.propose(1).Refusals(events.NewestLogFormat)) > 0 }

// writeFile chooses among the forms that fit the service's query.
func (w *world) writeFile(ok func(form) bool) (f hurriedFile) {
	for p := range f {
		hasKinds := part(p) == findingRule || part(p) == absenceTest
		f[p] = pick(w, filter(forms, func(x form) bool {
			return x.part == part(p) && ok(x) && (!hasKinds || x.isForList == w.traits.contract.listsCharges)
		})...)
	}
	return f
}

func (x form) isSafe() bool { return !x.isUnsafe }

// runHurried is the plot of an owner who changes one part after each refusal, until the file loads.
func (w *world) runHurried() {
	w.traits.contract.listsCharges = w.chance(0.5)
	f := w.writeFile(always)
	for f.isRefused() {
		w.count(hurriedFileRefused)
		p := w.random.IntN(len(f))
		f[p] = w.writeFile(always)[p]
	}
	w.runWithFile(f)
}

// runWithFile registers a file without the check, and pays invoices through faults that break no promise.
func (w *world) runWithFile(f hurriedFile) {
	w.traits = traits{pace: time.Second, taskLife: day, jobTime: time.Second,
		contract: contractTraits{listsCharges: w.traits.contract.listsCharges, keepsTrying: true, isAutomatic: true},
		service:  serviceTraits{lateness: settlingWindow, backlog: 0.2, hasRouter: true, ignoresFilter: w.chance(0.7)}}
	w.traits.faults = [faultCount]float64{requestLost: 0.2, responseLost: 0.2, serverError: 0.2, rateLimit: 0.1, webhookLost: 1}
	// The other invariants predict what the usual files do.
	w.judged = []string{"X1", "X5", "X7", "X11", "X27"}
	w.found()
	w.applyPolicy(policyTerms{})
	w.tell("the owner writes %v", f)
	w.mustCommand(aggregate.RegisterOperation{Contract: f.propose(len(w.rules.versions) + 1)})
	w.rules.versions = append(w.rules.versions, version{keepsTrying: true})
	for range 6 {
		w.payNewInvoices()
		w.pass(sendTimeout + settlingWindow + w.upTo(4*time.Second))
		w.queryAll()
		w.pass(w.upTo(time.Second))
		if w.chance(0.2) {
			w.restart()
		}
		w.followAdvice()
	}
	w.pass(2 * settlingWindow)
	for _, e := range w.effects {
		switch isPaid := e.taken() > 0; {
		case e.outcome == events.OutcomeSucceeded && e.step.taken() == 0:
			w.violate("X27", "%v is recorded as succeeded, although the service has no charge for it", e)
		case isPaid && (e.outcome == events.OutcomeFailed || e.outcome == events.OutcomeNoEffect):
			w.violate("X27", "%v is recorded as %s, although the service took %d", e, e.outcome, e.taken())
		}
	}
}

// routerResponse is the answer of a router that has lost its route to the service.
func (w *world) routerResponse() response {
	w.count(routerAnswered)
	r := respond(pick[int64](w, http.StatusNotFound, http.StatusNotFound, http.StatusServiceUnavailable), fact{body: []byte(`{"error":"no route"}`)})
	if w.chance(0.3) {
		r.Headers["content-type"], r.Body = "text/plain", []byte("page not found")
	}
	return r
}

// unfilteredList returns the items of a list that ignores its filter, the newest first.
func (w *world) unfilteredList() []byte {
	w.count(filterIgnored)
	var items []string
	for _, c := range slices.Backward(w.service.charges) {
		items = append(items, string(c.describe().body))
	}
	return []byte(strings.Join(items, ","))
}

// Each unsafe form must be refused, and must do harm if it is registered anyway. Otherwise the hurried
// runs would prove nothing. A file with only safe forms must load.
func TestUnsafeFormsDoHarmAndAreRefused(t *testing.T) {
	first := tiertest.Seed(t)
	for _, x := range forms {
		t.Run(x.text, func(t *testing.T) {
			for seed := first; seed < first+50; seed++ {
				r := simulate(t, seed, func(w *world) {
					w.traits.contract.listsCharges = x.isForList
					f := w.writeFile(form.isSafe)
					f[x.part] = x
					if f.isRefused() != x.isUnsafe {
						w.t.Errorf("the file %v is refused: %t, want %t", f, !x.isUnsafe, x.isUnsafe)
					}
					w.runWithFile(f)
				})
				switch isHarmed := len(r.violations) > 0; {
				case isHarmed && x.isSafe():
					t.Fatalf("the run:\n%s\n\nviolates these invariants, want none:\n%s", strings.Join(r.story, "\n"), strings.Join(r.violations, "\n"))
				case isHarmed, x.isSafe(), t.Failed():
					return
				}
			}
			t.Error("50 runs violate no invariant, want the form to do harm")
		})
	}
}
