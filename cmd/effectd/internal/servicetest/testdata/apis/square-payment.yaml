# Source: https://github.com/square/connect-api-specification, api.json.
# The key has at most 45 characters, and reference_id at most 40. The list is eventually consistent.
# Unconfirmed: the cursor needs no escaping in a URL.
name: square-payment
version: 1
input:
  type: object
  required: [source, amount]
  additionalProperties: false
  properties:
    source: {type: string, minLength: 1}
    amount: {type: integer, minimum: 1, maximum: 99999999}
  examples:
    - {source: "ccof:1", amount: 1205}
resource: source/${payload.source}
exposes: [source, amount]
cost: {usd_cents: payload.amount}
adapter:
  kind: http
  method: POST
  url: https://connect.squareup.com/v2/payments
  headers: {Authorization: "Bearer ${secret.SQUARE_TOKEN}", Square-Version: "2025-08-20"}
  body: >-
    {"source_id": payload.source, "idempotency_key": idempotency_key, "reference_id": idempotency_key,
    "amount_money": {"amount": payload.amount, "currency": "USD"}}
secrets: [SQUARE_TOKEN]
idempotency: {format: "${uuid4}"}
outcomes:
  - {when: 'response.status == 200 && response.json.payment.status == "COMPLETED"', outcome: succeeded, provider_ref: response.json.payment.id}
reconcile:
  query:
    url: https://connect.squareup.com/v2/payments?total=${payload.amount}
    headers: {Authorization: "Bearer ${secret.SQUARE_TOKEN}", Square-Version: "2025-08-20"}
    next: >-
      has(response.json.cursor)
      ? "https://connect.squareup.com/v2/payments?total=" + string(payload.amount) + "&cursor=" + response.json.cursor : null
  rules:
    - when: response.status == 200 && response.json.payments.exists(p, p.reference_id == idempotency_key && p.status == "COMPLETED")
      outcome: succeeded
      provider_ref: response.json.payments.filter(p, p.?reference_id.orValue("") == idempotency_key)[0].id
