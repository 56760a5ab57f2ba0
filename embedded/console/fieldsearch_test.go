package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const payoutByInvoice = `
name: invoice
version: 1
payload: plain
input:
  type: object
  required: [payee, amount]
  properties: {payee: {type: string}, customer: {type: string}, number: {type: string}, memo: {type: string}, amount: {type: integer}}
resource: payee/${payload.payee}
exposes: [payee, customer, number, amount]
cost: {usd_cents: payload.amount}
adapter: {kind: http, method: POST, url: "%s"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: response.status == 400, outcome: no_effect}
`

const markup = `<img src=x onerror="window.injected=1">`

// newCustomerFixture has three payments that concern cus_42, of which only one has that in its resource.
func newCustomerFixture(t *testing.T, status int, policy string) (w *fixture, last wire.Effect) {
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	w = newFixture(t, func(w *fixture) {
		w.policy += `permit (principal, action == Action::"commit", resource == Operation::"invoice");` + policy
		w.writeFile("operations/invoice.yaml", fmt.Sprintf(payoutByInvoice, service.URL))
	})
	for i, p := range [][3]string{{"cus_42", "", "A-1"}, {"acme", "cus_42", "A-2"}, {"acme", "cus_42", markup}, {"acme", "cus_7", "A-4"}} {
		var err error
		payload := map[string]any{"payee": p[0], "customer": p[1], "number": p[2], "memo": "private", "amount": 1250 * (i + 1)}
		last, err = w.submit("shop", "invoice", fmt.Sprint("step-", i), payload, wire.WaitTerminal)
		if last.State != wire.StateSettled {
			t.Fatalf("state = %s, %v, want settled", last.State, err)
		}
	}
	return w, last
}

func TestSearchFindsOnlyReadableValues(t *testing.T) {
	t.Parallel()
	w, last := newCustomerFixture(t, http.StatusOK,
		`forbid (principal in Role::"approver", action == Action::"observe", resource) when { context.payload has customer && context.payload.customer == "cus_42" };`)
	browsers := map[string]*browser{}
	for _, c := range []struct {
		who, path string
		rows      int
		text      string
	}{
		{"operator", "/effects?search=cus_42", 3, "customer: <b>cus_42</b>"},
		{"operator", "/effects?search=number%3DA-2", 1, "exactly this value"},
		{"operator", "/effects?field=customer%3Dcus_42&field=A-2", 1, "1 effect"},
		{"operator", "/effects?search=private", 0, "No matching effects."},
		{"auditor", "/effects?search=cus_42&at=" + last.Position.String(), 3, "Past state"},
		{"approver", "/effects?search=A-2", 0, "This list may be incomplete."},
		{"approver", "/effects?search=cus_42", 1, "The policy does not let you observe every effect"},
	} {
		if browsers[c.who] == nil {
			browsers[c.who] = w.newSignedInBrowser(c.who)
		}
		_, page := browsers[c.who].get(c.path)
		if rows := strings.Count(page, `<tr id="e-`); rows != c.rows || !strings.Contains(page, c.text) {
			t.Errorf("%s has %d rows for %s, want %d and %q:\n%s", c.path, rows, c.who, c.rows, c.text, page)
		}
	}
	if _, file := browsers["operator"].get("/effects.csv?search=cus_42"); strings.Count(file, "\n") != 4 {
		t.Errorf("the download is %q, want a heading and three rows", file)
	}
}

func TestPastStartPageShowsUnfinishedWork(t *testing.T) {
	t.Parallel()
	w, last := newCustomerFixture(t, http.StatusBadRequest, "")
	b := w.newSignedInBrowser("auditor")
	for at, want := range map[events.Position]string{last.Position: string(last.EffectID), {Seq: 1}: "No item in the part"} {
		_, page := b.get("/?at=" + at.String())
		if !strings.Contains(page, want) || !strings.Contains(page, "This page may be incomplete.") || strings.Contains(page, "Nothing needs you") {
			t.Errorf("the start page at %s lacks %q or its caveat, or claims that nothing is needed:\n%s", at, want, page)
		}
	}
}
