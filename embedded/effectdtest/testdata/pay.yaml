name: pay
version: 1
input:
  type: object
  required: [to, cents]
  additionalProperties: false
  properties: {to: {type: string, minLength: 1}, cents: {type: integer, minimum: 1}}
resource: account/${payload.to}
payload: protected
exposes: [to, cents]
cost: {usd_cents: payload.cents}
timeout: 60s
secrets: [BANK_SECRET]
adapter:
  kind: http
  method: POST
  url: https://bank.example.org/payouts
  headers: {Authorization: "Bearer ${secret.BANK_SECRET}"}
  body: payload
outcomes:
  - {when: response.status == 200, outcome: succeeded}
