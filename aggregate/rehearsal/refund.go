package rehearsal

import (
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// These are the messages of the conditions of [Refund].
const (
	RefundUnpaid   = "Only a successful charge can be refunded."
	RefundTooLarge = "A refund cannot be larger than its charge."
)

const refundContract = `name: refund
version: 1
input:
  type: object
  required: [charge, amount]
  properties: {charge: {type: string, format: effect-ref}, amount: {type: integer}}
resource: refund/${references.charge.resource}
exposes: [charge, amount]
conditions:
  - when: references.charge.operation == "charge" && references.charge.outcome == "succeeded"
    message: ` + RefundUnpaid + `
  - when: payload.amount <= references.charge.cost.usd_cents
    message: ` + RefundTooLarge + `
unique: {key: "${payload.charge}"}
cost: {usd_cents: payload.amount}
expires: 1h
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/refunds"}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile: {resubmit_same_key: true}
`

// Refund returns the "refund" operation, which has conditions on an effect of "charge". It requires
// log format 4.
func Refund() *operation.Contract { return Contract(refundContract) }

// SubmitRefund returns the command with which [Producer] requests a refund, in the run "refunds".
func SubmitRefund(charge events.EffectID, amount int64, step events.CausalID) aggregate.Prepare {
	return Submit(Producer, "refund", fmt.Sprintf(`{"amount":%d,"charge":%q}`, amount, charge), "refunds", step)
}
