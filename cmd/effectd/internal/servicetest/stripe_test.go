package servicetest

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

// startStripe starts stripe-mock, which validates every request against Stripe's OpenAPI document
// and responds with a fixture. It keeps no state.
func startStripe(t *testing.T, args ...string) *relay {
	address := freeAddress()
	args = append(args, "-http-addr", address, "-https-addr", freeAddress(), "-strict-version-check")
	start(t, serverCommand(t.TempDir(), installed(t, "go/stripe-mock"), args...), accepts(address))
	return newRelay(t, forwardTo(t, "http://"+address, nil), nil)
}

func TestStripeMock(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	stripe := startStripe(t, "-fixtures", writeFile(t, t.TempDir(), "fixtures.json", testdata(t, "stripe-fixtures.json")))
	payment := edit(t, manual(shipped(t, "stripe-payment")), "https://api.stripe.com", stripe.url)
	n := startNode(t, map[string]string{"STRIPE_KEY": "sk_test_4eC39HqLyjWD"},
		payment,
		edit(t, manual(shipped(t, "stripe-refund")), "https://api.stripe.com", stripe.url),
		edit(t, payment, "name: stripe-payment", "name: misspelled", `"off_session"`, `"of_session"`))
	const payload = `{"customer":"cus_123","payment_method":"pm_card_visa","amount":500}`

	paid := n.submit("stripe-payment", payload).want("completed")
	refund := fmt.Sprintf(`{"payment":%q,"amount":200}`, paid.EffectID)
	n.submit("stripe-refund", refund).want("accepted")
	// The successes show that the requests are valid, because stripe-mock refuses an invalid one.
	n.submit("misspelled", payload).want("no_effect")

	// stripe-mock accepts the queries, and lists a fixture that is not this effect's.
	for operation, payload := range map[string]string{"stripe-payment": payload, "stripe-refund": refund} {
		stripe.lose(loseResponse)
		e := n.reconcile(n.submit(operation, payload).wantLost()).want("unknown")
		if evidence := e.Attempts[0].Evidence; evidence.Status != 200 || evidence.Rule == "" {
			t.Errorf("%s: want status 200 and the not_found rule: %s", operation, e.text)
		}
	}
}
