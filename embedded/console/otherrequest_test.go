package console_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestApproverSeesReplacedRequestAndRival(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		contract := strings.Replace(payments.Contract(w.service.URL), "version: 1", "version: 2", 1)
		w.writeFile("operations/charge2.yaml", contract+"unique: {key: '${payload.account}'}\n")
	})
	first := w.pay("shop", "run", "invoice", "anna", 9000)
	corrected, err := w.producer.Submit(t.Context(), wire.SubmitRequest{Replaces: first.EffectID, Wait: wire.WaitNone,
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(`{"account":"anna","amount":6000}`),
			SealedContext: wire.SealedContext{RunID: &first.RunID, CausalID: &first.CausalID}}})
	if err != nil {
		t.Fatal(err)
	}
	w.pay("shop", "run", "invoice-b", "anna", 7000)
	unrelated := w.pay("shop", "run", "other", "bob", 8000)
	a := w.newPasskeyApprover("approver")
	for _, page := range []string{a.getSigningPage(corrected), a.getSigningPage(corrected, unrelated)} {
		for _, want := range []string{"This request replaces", "amount USD 90.00", "This request: amount USD 60.00", "A newer request", "amount USD 70.00"} {
			w.assertText(page, "", "%s", want)
		}
	}
	a.assertPage("/approvals", "All 1 without a conflict")
	operator := w.newSignedInBrowser("operator")
	operator.assertPage(pathOf(first), "Replaced")
	operator.assertPage(pathOf(corrected), "This request replaces")
}
