package e2e

import (
	"encoding/csv"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// recipeExports has a file for each recipe of the manual. KEY is the identifier that the service has
// received in the request's body.
var recipeExports = map[string]struct{ operation, payload, file string }{
	"A bank's, with the invoice number in the text": {"pay", `{"invoice":"INV-1","amount":1250}`,
		"Date,Reference,Amount\nDAY,Transfer KEY,-12.50\n"},
	"A bank's, with debits and credits": {"pay", `{"invoice":"INV-2","amount":1250}`,
		"Date,Reference,Debit,Credit\nDAY,KEY,12.50,\n"},
	"A bank's, with pending rows": {"pay", `{"invoice":"INV-3","amount":1250}`,
		"Date,Reference,Amount,Status\nDAY,KEY,-12.50,Pending\nDAY,KEY,-12.50,Booked\n"},
	"A bank's, where suppliers share invoice numbers": {"pay", `{"invoice":"INV-4","supplier":"Acme","amount":1300}`,
		"Date,Payee,Reference,Amount\nDAY,ACME LTD,KEY,-13.00\nDAY,Beta,KEY,-13.00\n"},
	"Stripe's payments": {"stripe-payment", `{"customer":"cus_1","payment_method":"pm_1","amount":1250}`,
		"id,Created date (UTC),Amount,Amount Refunded,Currency,Captured,Description,Fee,Status,effect (metadata)\n" +
			"ch_1,DAY 00:00:00,12.50,0.00,usd,true,,0.66,Paid,KEY\n"},
	"Stripe's itemized balance report": {"stripe-payment", `{"customer":"cus_2","payment_method":"pm_1","amount":1250}`,
		"balance_transaction_id,created_utc,currency,gross,fee,net,reporting_category,description,payment_metadata[effect]\n" +
			"txn_1,DAY 00:00:00,usd,12.50,0.66,11.84,charge,,KEY\n"},
	"The refunds in that report": {"stripe-refund", `{"payment":"PAID","amount":1250}`,
		"balance_transaction_id,created_utc,currency,gross,fee,net,reporting_category,description,refund_metadata[effect]\n" +
			"txn_2,DAY 00:00:00,usd,-12.50,0.00,-12.50,refund,,KEY\n"},
	"PayPal's activity": {"paypal-payout", `{"receiver":"erin@example.com","amount":1250}`,
		"Date,Time,TimeZone,Name,Type,Status,Currency,Gross,Fee,Net,Transaction ID,Invoice Number,Custom Number,Balance Impact\n" +
			"DAY,02:00:01,PDT,Erin,Mass Pay Payment,Completed,USD,-12.50,-0.25,-12.75,5KB,,KEY,Debit\n"},
}

// startRecipeService reports the identifier in each request, and leaves the request's outcome unknown.
// Only the customer cus_paid gets a result.
func startRecipeService(t *testing.T, keys chan<- string) (url string) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/oauth2/token", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token":"a-token-for-tests","token_type":"Bearer","expires_in":3600}`)
	})
	mux.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Invoice string `json:"invoice"`
			Items   [1]struct {
				ID string `json:"sender_item_id"`
			} `json:"items"`
		}
		if r.PostFormValue("customer") == "cus_paid" {
			fmt.Fprint(w, `{"id":"pi_1","status":"succeeded","amount_received":1250}`)
			return
		}
		metadata := r.PostFormValue("metadata[effect]")
		json.UnmarshalRead(r.Body, &body)
		keys <- metadata + body.Invoice + body.Items[0].ID
		w.WriteHeader(http.StatusConflict)
	})
	service := testkit.StartService(t, mux.ServeHTTP)
	return service.URL
}

func TestMatchRecipesOfTheManual(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile(repoDir + "/docs/reference/spreadsheets.md")
	if err != nil {
		t.Fatal(err)
	}
	recipes := regexp.MustCompile("(?m)^\\| (.*) \\| `(--by .*)` \\|$").FindAllStringSubmatch(string(manual), -1)
	if len(recipes) != len(recipeExports) {
		t.Fatalf("the manual has %d recipes, want %d", len(recipes), len(recipeExports))
	}
	keys := make(chan string, len(recipes))
	b, url := &books{t: t, dir: newLedgerDir(t)}, startRecipeService(t, keys)
	b.addService("", "")
	local := strings.NewReplacer("https://api.stripe.com", url, "https://api-m.sandbox.paypal.com", url, "auto: true", "auto: false",
		"URL/payments", url+", body: payload", "memo:", "supplier:", "exposes: [invoice,", "exposes: [supplier, invoice,")
	writeFileInDir(t, b.dir, "operations/pay.yaml", local.Replace(invoiceContract)+uniqueInvoice)
	for name, secret := range map[string]string{"stripe-payment": "STRIPE_KEY", "stripe-refund": "STRIPE_KEY", "paypal-payout": "PAYPAL_CLIENT_SECRET"} {
		writeFileInDir(t, b.dir, "operations/"+name+".yaml", local.Replace(contractText(t, name)))
		writeFileInDir(t, b.dir, "secrets/"+secret, "a-secret-for-tests")
	}
	serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=500", "--holder", "producer").want(t, 0)
	paid := decodeJSON[wire.Effect](t, b.do("submit", "-t", "shop", "-o", "stripe-payment", "--wait", "terminal", "--json",
		`{"customer":"cus_paid","payment_method":"pm_1","amount":1250}`).want(t, 0))
	for _, recipe := range recipes {
		x, exists := recipeExports[recipe[1]]
		words := csv.NewReader(strings.NewReader(recipe[2]))
		words.Comma = ' '
		flags, err := words.Read()
		if err != nil || !exists {
			t.Fatalf("%s: error = %v, want flags, and an entry in recipeExports", recipe[0], err)
		}
		b.do("submit", "-t", "shop", "-o", x.operation, "--run-id", "r", "--step", recipe[1], strings.Replace(x.payload, "PAID", string(paid.EffectID), 1), "--wait", "terminal").want(t, 3)
		file := writeTempFile(t, "export.csv", strings.NewReplacer("KEY", <-keys, "DAY", time.Now().Format(time.DateOnly)).Replace(x.file))
		b.do(append([]string{"match", file, "-o", x.operation, "--settle", "--yes"}, flags...)...).wantStdout(t, "settled 1 effect")
	}
	b.do("submit", "-t", "shop", "-o", "stripe-refund", `{"amount":5}`).want(t, 1).wantStderr(t, "payment")
}
