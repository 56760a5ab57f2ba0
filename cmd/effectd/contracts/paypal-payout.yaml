# Pays one recipient through PayPal Payouts. The three URLs point to PayPal's sandbox; the live host is
# api-m.paypal.com. The cost does not include PayPal's fee.
#
# Sources:
# [api]    https://github.com/paypal/paypal-rest-api-specifications, openapi/payments_payouts_batch_v1.json
# [limits] https://developer.paypal.com/api/rate-limiting
name: paypal-payout
version: 1
description: Send money to a PayPal account.
input:
  type: object
  required: [receiver, amount]
  additionalProperties: false
  properties:
    receiver: {type: string, format: email, maxLength: 127}
    amount: {type: integer, minimum: 1, maximum: 99999999, description: In cents.}
  examples:
    - {receiver: erin@example.com, amount: 1205}
resource: paypal/${payload.receiver}
exposes: [receiver, amount]
cost: {usd_cents: payload.amount}
timeout: 60s
on_unreachable: wait
adapter:
  kind: http
  method: POST
  url: https://api-m.sandbox.paypal.com/v1/payments/payouts
  auth: # [api]
    kind: oauth2
    token_url: https://api-m.sandbox.paypal.com/v1/oauth2/token
    client_id: your-client-id
    client_secret: PAYPAL_CLIENT_SECRET
  body: >-
    {"sender_batch_header": {"sender_batch_id": idempotency_key},
    "items": [{"recipient_type": "EMAIL", "receiver": payload.receiver, "amount": {"currency": "USD",
    "value": string(payload.amount / 100) + "." + string(100 + payload.amount % 100).substring(1)}}]}
secrets: [PAYPAL_CLIENT_SECRET]
# PayPal pays at most once per sender_batch_id within 30 days, and rejects any reuse of the ID. [api]
idempotency: {header: PayPal-Request-Id, format: "${uuid4}", scope: account, retention: 720h, concurrent: true, mismatch: rejected}
outcomes:
  # When PayPal responds, it has only checked the syntax of the request. [api]
  - when: response.status == 201 && response.json.batch_header.batch_status in ["PENDING", "PROCESSING", "SUCCESS"]
    outcome: succeeded
    means: accepted
    provider_ref: response.json.batch_header.payout_batch_id
  - when: response.status == 201 && response.json.batch_header.batch_status in ["DENIED", "CANCELED"]
    outcome: failed
    provider_ref: response.json.batch_header.payout_batch_id
    cost: {usd_cents: "0"}
  # The error for a duplicate sender_batch_id links to the original payout. [api] The API specification
  # does not say which field contains the link, so this rule searches the whole response body.
  - when: >-
      response.status == 400 && response.text.lowerAscii().contains("sender_batch_id")
      && response.text.matches('/v1/payments/payouts/[A-Z0-9]+"')
    outcome: succeeded
    means: accepted
    provider_ref: response.text.split("/v1/payments/payouts/")[1].split('"')[0]
  - {when: response.status == 429, outcome: no_effect, retry: true} # PayPal rejected the request. [limits]
  # The request is invalid or unauthorized. [api] An error that may indicate a duplicate proves nothing.
  - when: >-
      response.status in [400, 401, 403, 422] && has(response.json.name)
      && !response.text.lowerAscii().matches("sender_batch_id|duplicate|already|/v1/payments/payouts/")
    outcome: no_effect
reconcile:
  # A payout can only be looked up by its PayPal ID. [api] If the response was lost, use resubmit_same_key.
  query:
    url: https://api-m.sandbox.paypal.com/v1/payments/payouts/${provider_ref}
  rules:
    # A batch can succeed even if its item is unclaimed or has failed, so check the item's status. [api]
    - when: >-
        response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
        && response.json.items[0].transaction_status == "SUCCESS"
      outcome: succeeded
      means: completed
      provider_ref: response.json.batch_header.payout_batch_id
    - when: >-
        response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
        && (response.json.batch_header.batch_status in ["DENIED", "CANCELED"]
        || response.json.items[0].transaction_status in ["FAILED", "RETURNED", "REFUNDED", "REVERSED"])
      outcome: failed
      cost: {usd_cents: "0"}
    - when: response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
      outcome: succeeded
      means: accepted
      provider_ref: response.json.batch_header.payout_batch_id
  resubmit_same_key: true # A request with the same sender_batch_id is safe to repeat. [api]
  auto_for: 720h
