# Source: https://github.com/Modern-Treasury/modern-treasury-openapi, openapi/mt_openapi_spec_v1.yaml.
# Unconfirmed: the user of basic authentication is the organization id, and the metadata filter is
# written metadata[KEY].
name: modern-treasury-payment
version: 1
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties:
    account: {type: string, minLength: 1}
    amount: {type: integer, minimum: 1, maximum: 99999999}
  examples:
    - {account: 5acec2ef, amount: 1205}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
adapter:
  kind: http
  method: POST
  url: https://app.moderntreasury.com/api/payment_orders
  auth: {kind: basic, user: ORGANIZATION_ID, password: API_KEY}
  body: >-
    {"type": "ach", "direction": "credit", "amount": payload.amount, "originating_account_id": "0f8e3719",
    "receiving_account_id": payload.account, "metadata": {"effect": idempotency_key}}
secrets: [ORGANIZATION_ID, API_KEY]
idempotency: {format: "${uuid4}"}
outcomes:
  - {when: response.status == 201, outcome: succeeded, means: accepted, provider_ref: response.json.id}
reconcile:
  query:
    url: https://app.moderntreasury.com/api/payment_orders?metadata%5Beffect%5D=${idempotency_key}
  rules:
    - when: response.status == 200 && response.json.exists(p, p.metadata.effect == idempotency_key && p.status == "completed")
      outcome: succeeded
