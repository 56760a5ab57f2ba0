package operation

import (
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

const refundContract = `name: refund
version: 1
input:
  type: object
  required: [charge]
  properties: {charge: {type: string, format: effect-ref}, note: {type: string, format: effect-ref}}
exposes: [charge, note]
resource: charge/${references.charge.provider_ref}
cost: {cents: references.charge.result.amount}
adapter:
  kind: http
  method: POST
  url: https://api.example/${references.charge.provider_ref}/refunds
  body: '{"currency": "c:" + references.charge.result.?currency.orValue("usd"), ?"note": references.?note.?provider_ref}'
`

func TestExpressionsCanReadReferencedEffects(t *testing.T) {
	c := mustPropose(t, refundContract)
	if got := c.BoundValues("note", events.Reference{ProviderRef: "n", Result: events.Raw(`{}`)}); got.ProviderRef != "n" || len(got.Result) > 0 {
		t.Errorf("note: got %+v", got)
	}
	in := newInputWithPayload(t, `{"charge":"C","note":"N"}`)
	if _, err := c.HTTPSend(in); !errors.Is(err, ErrUnsendable) {
		t.Errorf("without references: %v", err)
	}
	payload := in.Payload
	in.Payload = payload.WithReferences(events.References{"charge": {ProviderRef: "ch/1", Result: events.Raw(`{"amount":70}`)}, "note": {}})
	call, sendErr := c.HTTPSend(in)
	resource, resourceErr := c.Resource(in.Payload)
	bound, boundErr := c.Bound(in.Payload)
	if err := errors.Join(sendErr, resourceErr, boundErr, c.CheckReferences(in.Payload)); err != nil {
		t.Fatal(err)
	}
	if call.URL != "https://api.example/ch%2F1/refunds" || string(call.Body) != `{"currency":"c:usd"}` || resource != "charge/ch%2F1" || bound["cents"] != 70 {
		t.Errorf("got %s %s, %s, %v", call.URL, call.Body, resource, bound)
	}
	for lacks, values := range map[string]events.Reference{"provider_ref": {Result: events.Raw(`{}`)}, "result": {ProviderRef: "ch_1"}} {
		err := c.CheckReferences(payload.WithReferences(events.References{"charge": values}))
		if err == nil || !strings.Contains(err.Error(), "payload.charge refers to effect C, which does not have the "+lacks) {
			t.Errorf("without %s: %v", lacks, err)
		}
	}
	assertCompileError(t, strings.Replace(refundContract, "result.amount", "price.amount", 1), "9 cost.cents: a reference must have the form references.MEMBER")
	if _, got := examineSource(t, strings.Replace(refundContract, `.?currency.orValue("usd")`, ".currency", 1)); got != "" {
		t.Errorf("operation check: %s", got)
	}
}
