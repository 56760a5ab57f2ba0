# Source: https://github.com/Adyen/adyen-openapi, json/CheckoutService-v71.json.
# The key has at most 64 characters. The outcome arrives only by webhook, so there is no query.
name: adyen-refund
version: 1
input:
  type: object
  required: [payment, amount]
  additionalProperties: false
  properties:
    payment: {type: string, minLength: 1}
    amount: {type: integer, minimum: 1, maximum: 99999999}
  examples:
    - {payment: 993617894903480A, amount: 1205}
resource: payment/${payload.payment}
exposes: [payment, amount]
cost: {eur_cents: payload.amount}
adapter:
  kind: http
  method: POST
  url: https://checkout-test.adyen.com/v71/payments/${payload.payment}/refunds
  headers: {X-API-Key: "${secret.ADYEN_KEY}"}
  body: '{"merchantAccount": "Shop", "amount": {"currency": "EUR", "value": payload.amount}, "reference": idempotency_key}'
secrets: [ADYEN_KEY]
idempotency: {format: "${uuid4}"}
outcomes:
  - {when: 'response.status == 201 && response.json.status == "received"', outcome: succeeded, means: accepted, provider_ref: response.json.pspReference}
