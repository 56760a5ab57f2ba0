# Pays one recipient through PayPal Payouts. The three URLs point to PayPal's sandbox; the live host is
# api-m.paypal.com. The cost does not include PayPal's fee.
#
# Sources:
# [api]     https://github.com/paypal/paypal-rest-api-specifications, openapi/payments_payouts_batch_v1.json 1.9
# [http]    https://developer.paypal.com/api/rest/responses
# [auth]    https://developer.paypal.com/docs/api/errors/
# [batches] https://developer.paypal.com/api/payments.payouts-batch/v1/definitions/batch_enum
# [items]   https://docs.paypal.ai/growth/payouts/manage-payouts/track-payout-item-status
# [errors]  https://docs.paypal.ai/growth/payouts/manage-payouts/reports-transaction-logs
# [tests]   https://developer.paypal.com/docs/payouts/standard/integrate-api/test-and-go-live
# [expiry]  https://developer.paypal.com/payouts/use-payouts/handle-unclaimed-payouts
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
expires: 72h # A payout can wait through a weekend for its approval or for PayPal.
keep_trying: true
timeout: 60s
# This allows about 32 sends a second if each takes 0.5 s.
# An outage can leave 20 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 16
adapter:
  kind: http
  method: POST
  url: https://api-m.sandbox.paypal.com/v1/payments/payouts
  auth: # [api]
    kind: oauth2
    token_url: https://api-m.sandbox.paypal.com/v1/oauth2/token
    client_id: your-client-id
    client_secret: PAYPAL_CLIENT_SECRET
  # sender_item_id identifies the payout in your accounting, so "effectd match --by key" can look for it. [api]
  body: >-
    {"sender_batch_header": {"sender_batch_id": idempotency_key},
    "items": [{"recipient_type": "EMAIL", "receiver": payload.receiver, "sender_item_id": idempotency_key,
    "amount": {"currency": "USD", "value": string(payload.amount / 100) + "." + string(100 + payload.amount % 100).substring(1)}}]}
secrets: [PAYPAL_CLIENT_SECRET]
# PayPal pays at most once per sender_batch_id within 30 days, and rejects any reuse of the ID. [api]
idempotency: {header: PayPal-Request-Id, format: "${uuid4}", scope: account, retention: 720h, concurrent: true, mismatch: rejected}
outcomes:
  # When PayPal responds, it has only checked the syntax of the request. [api] It answers a repeat with 200. [http]
  - when: response.status in [200, 201] && response.json.batch_header.batch_status in ["PENDING", "PROCESSING", "SUCCESS"]
    outcome: succeeded
    means: accepted
    provider_ref: response.json.batch_header.payout_batch_id
  # The batch was not processed. [batches]
  - when: response.status in [200, 201] && response.json.batch_header.batch_status in ["DENIED", "CANCELED"]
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
  # PayPal blocked the request. [errors] [tests]
  - when: >-
      response.status == 429
      && (!response.text.matches('"(code|name)"')
      || response.json.name in ["RATE_LIMIT_REACHED", "RATE_LIMIT_VALIDATION", "RATE_LIMIT_VALIDATION_FAILURES"])
    outcome: no_effect
    retry: true
  # PayPal rejected the access token, and the next attempt fetches a new one. The error's name is in "name",
  # such as AUTHENTICATION_FAILURE [api], or in "error" for an identity error, such as invalid_token. [auth]
  - when: >-
      response.status == 401
      && (response.json.name == "AUTHENTICATION_FAILURE" || response.json.error in ["invalid_token", "invalid_client"])
      && !response.text.lowerAscii().matches("sender_batch_id|duplicate|already|/v1/payments/payouts/")
    outcome: no_effect
    retry: true
  # Your balance is too low, and the payout can be made once you have added money. [errors]
  - when: >-
      response.status in [400, 403, 422] && response.text.matches('"(INSUFFICIENT_FUNDS|NEGATIVE_BALANCE)"')
      && ([response.json.name] + response.json.?details.orValue([]).map(d, d.?issue.orValue(""))
      .filter(issue, issue.matches("^[A-Z0-9_]+$"))).all(code, code in ["UNPROCESSABLE_ENTITY", "USER_BUSINESS_ERROR",
      "INSUFFICIENT_FUNDS", "NEGATIVE_BALANCE"])
      && !response.text.lowerAscii().matches("sender_batch_id|duplicate|already|/v1/payments/payouts/")
    outcome: no_effect
    retry: true
  # The request is invalid or not permitted. [api] [http] [errors] [tests] The error's name must be listed, and
  # so must any code in its details. An error that may indicate a duplicate proves nothing.
  - when: >-
      response.status in [400, 403, 422]
      && ([response.json.name] + response.json.?details.orValue([]).map(d, d.?issue.orValue(""))
      .filter(issue, issue.matches("^[A-Z0-9_]+$"))).all(code, code in ["INVALID_REQUEST", "VALIDATION_ERROR",
      "MALFORMED_REQUEST", "MALFORMED_REQUEST_ERROR", "MALFORMED_REQUEST_JSON", "MISSING_REQUIRED_PARAMETER",
      "INVALID_PARAMETER_SYNTAX", "INVALID_PARAMETER_VALUE", "INVALID_STRING_LENGTH", "UNPROCESSABLE_ENTITY",
      "USER_BUSINESS_ERROR", "NOT_AUTHORIZED", "AUTHORIZATION_ERROR", "PERMISSION_DENIED", "REQUIRED_SCOPE_MISSING",
      "INSUFFICIENT_FUNDS", "NEGATIVE_BALANCE", "CIP_NOT_VERIFIED", "NON_HOLDING_CURRENCY", "SENDER_RESTRICTED",
      "SENDER_LOCKED", "SENDER_ACCOUNT_LOCKED", "SENDER_ACCOUNT_UNVERIFIED", "SENDER_EMAIL_UNCONFIRMED",
      "SELF_PAY_NOT_ALLOWED", "SPENDING_LIMIT_EXCEEDED", "USER_COUNTRY_NOT_ALLOWED", "USER_FUNDING_SOURCE_INELIGIBLE"])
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
    # PayPal did not deduct the money, or has returned it. [batches] [items]
    - when: >-
        response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
        && (response.json.batch_header.batch_status in ["DENIED", "CANCELED"]
        || response.json.items[0].transaction_status in ["FAILED", "DENIED", "RETURNED", "REFUNDED", "REVERSED"])
      outcome: failed
      cost: {usd_cents: "0"}
    # PayPal blocked the payout. [items] The sources do not say where the money is, so the cost stays
    # charged. Run "effectd correct" when it is back in your account.
    - when: >-
        response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
        && response.json.items[0].transaction_status == "BLOCKED"
      outcome: failed
      result: '{"transaction_status": "BLOCKED"}'
    - when: response.status == 200 && response.json.batch_header.sender_batch_header.sender_batch_id == idempotency_key
      outcome: succeeded
      means: accepted
      provider_ref: response.json.batch_header.payout_batch_id
  resubmit_same_key: true # A request with the same sender_batch_id is safe to repeat. [api]
  auto_for: 1080h # PayPal returns an unclaimed payout after 30 days, so poll for 45. [expiry]
