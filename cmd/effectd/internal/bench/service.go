package bench

import "github.com/effectd/effectd/aggregate/operation"

// keepTrying completes an operation file as in the shipped contracts. The node then connects to the
// service before it claims an effect.
const keepTrying = "expires: 24h\nkeep_trying: true\n"

// contract is the operation file that the benchmark uses. [webService.bind] replaces its URL. Its
// concurrency is the maximum, so that the rate shows the node's limit and not the operation's.
const contract = `name: charge
version: 1
description: Charge a card account.
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}, memo: {type: string}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
timeout: 60s
concurrency: 1024
payload: plain
adapter:
  kind: http
  method: POST
  url: http://127.0.0.1:8099/charges
  headers: {Content-Type: application/json}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: "response.status in [200, 201]", outcome: succeeded, means: completed, provider_ref: response.json.id, cost: {usd_cents: response.json.amount}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
`

// cannedResponse is the service's response to every request.
var cannedResponse = operation.Response{Status: 201, Headers: map[string]string{"content-type": "application/json"},
	Body: []byte(`{"id":"ch_4eC39HqLyjWDarjtT1zdp7dc","amount":5}`)}
