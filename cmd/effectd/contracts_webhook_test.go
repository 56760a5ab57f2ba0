package main

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

func TestContractsClassifyWebhooks(t *testing.T) {
	t.Parallel()
	stripe := func(kind, object, status string) string {
		return fmt.Sprintf(`{"type":%q,"data":{"object":{"id":"id_1","object":%q,"status":%q,"amount_received":500,"metadata":{"effect":"x"}}}}`, kind, object, status)
	}
	resend := func(kind string) string { return fmt.Sprintf(`{"type":%q,"data":{"email_id":"x"}}`, kind) }
	for _, c := range []struct{ contract, body, want string }{
		{"stripe-payment", stripe("payment_intent.succeeded", "payment_intent", "succeeded"), "succeeded completed"},
		{"stripe-payment", stripe("payment_intent.canceled", "payment_intent", "canceled"), "failed "},
		{"stripe-payment", stripe("payment_intent.payment_failed", "payment_intent", "requires_payment_method"), " "},
		{"stripe-payment", stripe("charge.failed", "charge", "failed"), " "},
		{"stripe-refund", stripe("refund.created", "refund", "pending"), "succeeded accepted"},
		{"stripe-refund", stripe("refund.failed", "refund", "failed"), "failed "},
		{"stripe-refund", stripe("payment_intent.canceled", "payment_intent", "canceled"), " "},
		{"resend-email", resend("email.delivered"), "succeeded completed"},
		{"resend-email", resend("email.bounced"), "failed "},
		{"resend-email", resend("email.delivery_delayed"), " "},
	} {
		contract, err := operation.Propose(c.contract, []byte(contractText(t, c.contract)))
		if err != nil {
			t.Fatal(err)
		}
		request := operation.NewWebhookRequest(nil, []byte(c.body))
		v, _ := contract.ClassifyWebhook(request, operation.Input{})
		if got := fmt.Sprint(v.Outcome, " ", v.Means); got != c.want || v.CostInvalid || v.ResultError != "" || contract.Webhook.Subject(request) != "x" {
			t.Errorf("%s concludes %+v from %s", c.contract, v, c.body)
		}
	}
}
