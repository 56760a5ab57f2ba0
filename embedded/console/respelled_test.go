package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func TestRetrySkipsAStepThatIsPaidUnderAnotherSpelling(t *testing.T) {
	t.Parallel()
	var status atomic.Int64
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) })
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/pay.yaml", `{name: pay, version: 1, resource: "invoice/${payload.invoice}", cost: {usd_cents: "1250"},
  input: {type: object, required: [invoice], additionalProperties: false, properties: {invoice: {type: string}}},
  exposes: [invoice], adapter: {kind: http, method: POST, url: "`+service.URL+`"},
  outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}, {when: response.status == 402, outcome: no_effect}]}`)
	})
	pay := func(step, invoice string, answer int64) string {
		status.Store(answer)
		x, _ := w.submit("shop", "pay", step, map[string]any{"invoice": invoice}, wire.WaitTerminal)
		return string(x.EffectID)
	}
	declined, other := pay("O'Brien/INV-1", "a", http.StatusPaymentRequired), pay("O'Brien/INV-2", "b", http.StatusPaymentRequired)
	b := w.newSignedInBrowser("operator")
	form := url.Values{}
	for _, field := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(b.mustGetPage("/retry?replace=1&effect="+declined), -1) {
		form.Set(field[1], field[2])
	}
	if form.Get("effects") != declined {
		t.Fatalf("the form has the effects %q, want %s", form.Get("effects"), declined)
	}

	paid := pay("OBrien Ltd/INV-1", "c", http.StatusOK)
	b.assertPage("/retry?replace=1&effect="+declined, "another spelling", paid, "effectd retry "+declined+" --again --replace", "Left out: 1 step")
	form.Set("effects", declined+" "+other)
	code, text := b.post("/retry", form)
	checkResponse(t, "the old form", code, http.StatusOK, text, "another spelling")
	for id, want := range map[string]bool{declined: false, other: true} {
		x, err := w.producer.Get(t.Context(), wire.GetRequest{EffectID: events.EffectID(id)})
		if err != nil {
			t.Fatal(err)
		}
		if isRetried := x.Verdict.Latest != x.EffectID; isRetried != want {
			t.Errorf("%s was retried = %v, want %v", x.CausalID, isRetried, want)
		}
	}
}
