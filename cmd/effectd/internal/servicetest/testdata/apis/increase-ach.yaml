# Source: https://github.com/Increase/increase-go, achtransfer.go and option/.
# Unconfirmed: the status of a success.
name: increase-ach
version: 1
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties:
    account: {type: string, minLength: 1}
    amount: {type: integer, minimum: 1, maximum: 99999999}
  examples:
    - {account: external_account_1, amount: 1205}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
adapter:
  kind: http
  method: POST
  url: https://api.increase.com/ach_transfers
  headers: {Authorization: "Bearer ${secret.INCREASE_KEY}"}
  body: '{"account_id": "account_1", "external_account_id": payload.account, "amount": payload.amount, "statement_descriptor": "Invoice"}'
secrets: [INCREASE_KEY]
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: accepted, provider_ref: response.json.id}
reconcile:
  query:
    url: https://api.increase.com/ach_transfers?idempotency_key=${idempotency_key}
    headers: {Authorization: "Bearer ${secret.INCREASE_KEY}"}
  rules:
    - when: response.status == 200 && response.json.data.exists(t, t.idempotency_key == idempotency_key && t.status == "submitted")
      outcome: succeeded
      means: accepted
