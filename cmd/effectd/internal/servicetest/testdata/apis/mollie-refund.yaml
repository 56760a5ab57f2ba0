# Source: https://github.com/mollie/openapi, specs.yaml. The key should be a version 4 UUID.
name: mollie-refund
version: 1
input:
  type: object
  required: [payment, amount]
  additionalProperties: false
  properties:
    payment: {type: string, minLength: 1}
    amount: {type: integer, minimum: 1, maximum: 99999999}
  examples:
    - {payment: tr_5B8cwPMGnU, amount: 1205}
resource: payment/${payload.payment}
exposes: [payment, amount]
cost: {eur_cents: payload.amount}
adapter:
  kind: http
  method: POST
  url: https://api.mollie.com/v2/payments/${payload.payment}/refunds
  headers: {Authorization: "Bearer ${secret.MOLLIE_KEY}"}
  body: >-
    {"description": "Refund", "metadata": {"effect": idempotency_key}, "amount": {"currency": "EUR",
    "value": string(payload.amount / 100) + "." + string(100 + payload.amount % 100).substring(1)}}
secrets: [MOLLIE_KEY]
idempotency: {format: "${uuid4}"}
outcomes:
  - {when: response.status == 201, outcome: succeeded, means: accepted, provider_ref: response.json.id}
reconcile:
  query:
    url: https://api.mollie.com/v2/payments/${payload.payment}/refunds
    headers: {Authorization: "Bearer ${secret.MOLLIE_KEY}"}
    next: 'response.json._links.next == null ? null : response.json._links.next.href'
  rules:
    - when: response.status == 200 && response.json._embedded.refunds.exists(r, r.metadata.effect == idempotency_key && r.status == "refunded")
      outcome: succeeded
