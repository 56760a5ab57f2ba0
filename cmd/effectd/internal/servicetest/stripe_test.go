//go:build system || soak

package servicetest

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// startStripe starts stripe-mock, which validates every request against Stripe's OpenAPI document
// and responds with a fixture. It keeps no state.
func startStripe(t *testing.T, args ...string) *relay {
	address := freeAddress()
	args = append(args, "-http-addr", address, "-https-addr", freeAddress(), "-strict-version-check")
	startServer(t, newServerCommand(t.TempDir(), installedPath(t, "go/stripe-mock"), args...), acceptsConnections(address))
	return newRelay(t, testkit.NewForwarder(t, "http://"+address, nil), nil)
}

func TestStripeContractsAgainstStripeMock(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	stripe := startStripe(t, "-fixtures", writeFile(t, t.TempDir(), "fixtures.json", readTestdata(t, "stripe-fixtures.json")))
	payment := editContract(t, disableAutoReconcile(readBundledContract(t, "stripe-payment")), "https://api.stripe.com", stripe.url)
	n := startNode(t, map[string]string{"STRIPE_KEY": "sk_test_4eC39HqLyjWD"},
		payment,
		editContract(t, disableAutoReconcile(readBundledContract(t, "stripe-refund")), "https://api.stripe.com", stripe.url),
		editContract(t, payment, "name: stripe-payment", "name: misspelled", `"off_session"`, `"of_session"`))
	const payload = `{"customer":"cus_123","payment_method":"pm_card_visa","amount":500}`

	paid := n.submit("stripe-payment", payload).wantSummary("completed")
	refund := fmt.Sprintf(`{"payment":%q,"amount":200}`, paid.EffectID)
	n.submit("stripe-refund", refund).wantSummary("accepted")
	// Check that stripe-mock rejects an invalid request. This shows that the requests that
	// succeeded above were valid.
	n.submit("misspelled", payload).wantSummary("no_effect")

	// stripe-mock accepts the queries, but returns a fixture that does not belong to this effect.
	for operation, payload := range map[string]string{"stripe-payment": payload, "stripe-refund": refund} {
		stripe.injectFault(loseResponse)
		e := n.reconcile(n.submit(operation, payload).wantResponseLost()).wantSummary("unknown")
		if evidence := e.Attempts[0].Evidence; evidence.Status != 200 || evidence.Rule == "" {
			t.Errorf("%s: want status 200 and the not_found rule: %s", operation, e.text)
		}
	}
}

// A lost response is reconciled even if the payment is the last of the customer's 1,000. The list
// repeats the complete PaymentIntent from Stripe's fixtures, indented as Stripe sends it.
func TestStripePaymentIsFoundInLongList(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	mock := apiClient{base: startStripe(t).url}
	fixture := mock.call(t, 200, "GET", "/v1/payment_intents/pi_1", "", "Authorization", "Bearer sk_test_123")
	var key atomic.Value
	stripe := newRelay(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			key.Store(r.FormValue("metadata[effect]"))
			return
		}
		after, _ := strconv.Atoi(strings.TrimPrefix(r.FormValue("starting_after"), "pi_"))
		page := make([]map[string]any, 100)
		for i := range page {
			if err := json.Unmarshal(fixture.body, &page[i]); err != nil {
				t.Error(err)
			}
			p, number := page[i], after+i+1
			p["id"], p["status"], p["amount_received"] = fmt.Sprint("pi_", number), "succeeded", 500
			if number == 1000 {
				p["metadata"] = map[string]any{"effect": key.Load()}
			} else if number%2 == 0 {
				p["metadata"] = map[string]any{"effect": fmt.Sprint("ek_", number)}
			}
		}
		json.MarshalWrite(w, map[string]any{"object": "list", "has_more": after < 900, "data": page}, jsontext.WithIndent("  "))
	}), nil)
	n := startNode(t, map[string]string{"STRIPE_KEY": "sk_test_4eC39HqLyjWD"},
		editContract(t, disableAutoReconcile(readBundledContract(t, "stripe-payment")), "https://api.stripe.com", stripe.url))
	stripe.injectFault(loseResponse)
	lost := n.submit("stripe-payment", `{"customer":"cus_123","payment_method":"pm_card_visa","amount":500}`).wantResponseLost()
	n.reconcile(lost).wantSummary("completed").wantRef("pi_1000")
}

// Stripe's entire OpenAPI document can be imported, and stripe-mock accepts the requests that the
// resulting operation files produce.
func TestStripeImport(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	address, dir := freeAddress(), t.TempDir()
	startServer(t, newServerCommand(dir, installedPath(t, "go/stripe-mock"), "-http-addr", address, "-https-addr", freeAddress()), acceptsConnections(address))
	var report struct {
		Imported []struct{ Operation string }
		Skipped  []struct{ Source, Reason string }
	}
	out := newNode(t, nil).mustRun("operation", "import", "--json", "--openapi", installedPath(t, "go/stripe-openapi.json"), "--out", dir, "--read-only", "GetCharges")
	check(t, json.Unmarshal([]byte(out), &report, json.MatchCaseInsensitiveNames(true)))
	if len(report.Imported) != 593 || len(report.Skipped) != 1 || !strings.Contains(report.Skipped[0].Reason, "multipart/form-data") {
		t.Errorf("imported %d, skipped %+v", len(report.Imported), report.Skipped)
	}
	payloads := map[string]string{
		"post_payment_intents":      `{"amount":500,"currency":"usd","metadata":{"order":"7"},"payment_method_types":["card"]}`,
		"post_customers_customer":   `{"customer":"cus_123","address":{"city":"Oslo"}}`,
		"delete_customers_customer": `{"customer":"cus_123"}`,
		"get_charges":               `{"limit":3,"expand":["data.customer"],"created":{"gt":5}}`,
	}
	var contracts []string
	for name := range payloads {
		contracts = append(contracts, editContract(t, string(must(os.ReadFile(dir+"/"+name+".yaml"))(t)), "https://api.stripe.com", "http://"+address))
	}
	n := startNode(t, map[string]string{"API_STRIPE_COM_SECRET": "sk_test_4eC39HqLyjWD"}, contracts...)
	for name, payload := range payloads {
		if e := n.submit(name, payload); e.Outcome != "succeeded" {
			t.Errorf("%s: %s", name, e.text)
		}
	}
}
