name: charge
version: 1
input:
  type: object
  required: [invoice, cents]
  additionalProperties: false
  properties: {invoice: {type: string}, cents: {type: integer, minimum: 1}}
resource: invoice/${payload.invoice}
exposes: [invoice, cents]
unique: {key: "invoice/${payload.invoice}"}
cost: {usd_cents: payload.cents}
expires: 1h
keep_trying: true
timeout: 1m
adapter:
  kind: http
  method: POST
  url: SERVICE/charges/${payload.invoice}
  headers: {Content-Type: application/json}
  body: payload
outcomes:
  - {when: response.status == 201, outcome: succeeded, means: completed}
  - {when: response.status == 202, outcome: succeeded, means: accepted}
  - {when: response.status == 207, outcome: partial}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile:
  query: {method: GET, url: "SERVICE/charges/${payload.invoice}"}
  rules:
    - {when: response.status == 200, outcome: succeeded}
