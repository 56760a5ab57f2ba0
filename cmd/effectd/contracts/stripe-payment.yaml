# Charges a customer's saved card through Stripe. Put a test key into secrets/STRIPE_KEY first.
#
# Sources:
# [api]         Stripe's OpenAPI document, version 2026-08-26.dahlia, /v1/payment_intents
# [idempotency] https://docs.stripe.com/api/idempotent_requests
# [errors]      https://docs.stripe.com/error-low-level
# [statuses]    https://docs.stripe.com/api/errors
# [limits]      https://docs.stripe.com/rate-limits
# [codes]       https://github.com/stripe/stripe-go at a1e3932f6, error.go
# [nginx]       https://nginx.org/en/docs/http/ngx_http_limit_req_module.html
# [approvals]   https://docs.stripe.com/account/approvals
name: stripe-payment
version: 1
description: Charge a customer's saved card through Stripe.
input:
  type: object
  required: [customer, payment_method, amount]
  additionalProperties: false
  properties:
    customer: {type: string, pattern: "^cus_[A-Za-z0-9]+$", maxLength: 255}
    payment_method: {type: string, pattern: "^[A-Za-z0-9_]+$", maxLength: 255, description: "A saved card, pm_…"}
    amount: {type: integer, minimum: 50, maximum: 99999999, description: In cents.}
  examples:
    - {customer: cus_123, payment_method: pm_card_visa, amount: 500}
resource: customer/${payload.customer}
exposes: [customer, payment_method, amount]
cost: {usd_cents: payload.amount}
expires: 24h # The idempotency key's retention would end a longer permit.
keep_trying: true
timeout: 80s
# This allows about 32 sends a second if each takes 0.5 s.
# An outage can leave 20 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 16
adapter:
  kind: http
  method: POST
  url: https://api.stripe.com/v1/payment_intents
  headers: {Authorization: "Bearer ${secret.STRIPE_KEY}", Stripe-Version: 2026-08-26.dahlia}
  encoding: form
  # error_on_requires_action fails a payment that would otherwise wait for the customer. [api]
  body: >-
    {"amount": payload.amount, "currency": "usd", "customer": payload.customer,
    "payment_method": payload.payment_method, "payment_method_types": ["card"], "confirm": true,
    "off_session": true, "error_on_requires_action": true, "metadata": {"effect": idempotency_key}}
secrets: [STRIPE_KEY, STRIPE_WEBHOOK_SECRET]
# Stripe retains an idempotency key for at least 24 hours. It does not execute a concurrent request
# with the same key, and it rejects a key that is reused with different parameters. [idempotency]
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  # These rules map the statuses of a PaymentIntent to outcomes. [api]
  - when: response.status == 200 && response.json.status == "succeeded"
    outcome: succeeded
    means: completed
    provider_ref: response.json.id
    cost: {usd_cents: response.json.amount_received}
  - when: response.status == 200 && response.json.status == "processing"
    outcome: succeeded
    means: accepted
    provider_ref: response.json.id
  # A PaymentIntent has one of these statuses after its payment has failed. [api /confirm]
  - when: response.status == 200 && response.json.status in ["requires_payment_method", "canceled"]
    outcome: failed
    provider_ref: response.json.id
    cost: {usd_cents: "0"}
  # The card was declined. [statuses card_error] The PaymentIntent remains, so that you can cancel it, or let
  # the customer finish it after authentication_required. Its webhook then contradicts this outcome.
  # The payment is off-session, so a decline needs attention. If your program tells the customer, add
  # "expected: true" to this rule and the next.
  - when: >-
      response.status == 402 && response.json.error.type == "card_error"
      && response.json.error.payment_intent.?status.orValue(null) in [null, "requires_payment_method",
      "requires_action", "canceled"]
      && response.json.error.?code.orValue(null) in [null, "card_declined", "authentication_required",
      "card_decline_rate_limit_exceeded", "expired_card", "incorrect_address", "incorrect_cvc", "incorrect_number",
      "incorrect_zip", "insufficient_funds", "invalid_card_type", "invalid_cvc", "invalid_expiry_month",
      "invalid_expiry_year", "invalid_number", "payment_intent_action_required",
      "payment_intent_authentication_failure", "payment_intent_payment_attempt_failed",
      "payment_method_provider_decline", "processing_error"]
    outcome: failed
    provider_ref: response.json.error.payment_intent.id
    cost: {usd_cents: "0"}
    result: '{"code": response.json.error.?code.orValue(null), "decline_code": response.json.error.?decline_code.orValue(null)}'
  # The card was declined, and the error names no PaymentIntent. [statuses card_error]
  - when: >-
      response.status == 402 && response.json.error.type == "card_error" && !has(response.json.error.payment_intent)
      && response.json.error.?code.orValue(null) in [null, "card_declined", "authentication_required",
      "card_decline_rate_limit_exceeded", "expired_card", "incorrect_address", "incorrect_cvc", "incorrect_number",
      "incorrect_zip", "insufficient_funds", "invalid_card_type", "invalid_cvc", "invalid_expiry_month",
      "invalid_expiry_year", "invalid_number", "payment_intent_action_required",
      "payment_intent_authentication_failure", "payment_intent_payment_attempt_failed",
      "payment_method_provider_decline", "processing_error"]
    outcome: failed
    cost: {usd_cents: "0"}
    result: '{"code": response.json.error.?code.orValue(null), "decline_code": response.json.error.?decline_code.orValue(null)}'
  # Stripe applies rate limits before it checks idempotency, so a retry with the same key can succeed. [errors]
  # It does not process a request that timed out on a lock either. [limits "Object lock timeouts"]
  - when: >-
      response.status == 429 && response.json.error.type in ["invalid_request_error", "rate_limit_error"]
      && !has(response.json.error.payment_intent)
      && response.json.error.?code.orValue(null) in [null, "rate_limit", "lock_timeout",
      "payment_intent_rate_limit_exceeded"]
    outcome: no_effect
    retry: true
  # Stripe rejected the API key, and the step can be retried with a valid one. [statuses]
  - when: >-
      response.status in [400, 401, 403] && response.json.error.type == "invalid_request_error"
      && !has(response.json.error.payment_intent)
      && (response.status == 401 && response.json.error.?code.orValue(null) in [null]
      || response.json.error.?code.orValue(null) in ["api_key_expired", "platform_api_key_expired",
      "secret_key_required"])
    outcome: no_effect
    retry: true
  # The request failed without creating a PaymentIntent. [statuses] idempotency_error is excluded
  # because an earlier request used that key. [errors]
  # Some of these errors have no code, which is listed as null. [codes] Do not add approval_required:
  # Stripe performs that request when its own reviewer agrees. [approvals]
  - when: >-
      response.status in [400, 402, 403, 404] && response.json.error.type == "invalid_request_error"
      && !has(response.json.error.payment_intent)
      && response.json.error.?code.orValue(null) in [null, "account_invalid", "amount_too_large", "amount_too_small",
      "livemode_mismatch", "more_permissions_required", "parameter_invalid_empty", "parameter_invalid_integer",
      "parameter_invalid_string_blank", "parameter_invalid_string_empty", "parameter_missing", "parameter_unknown",
      "parameters_exclusive", "resource_missing", "testmode_charges_only", "tls_version_unsupported",
      "balance_insufficient", "charge_invalid_parameter", "invalid_charge_amount", "payment_intent_unexpected_state",
      "charge_exceeds_source_limit", "charge_exceeds_transaction_limit", "missing",
      "payment_intent_incompatible_payment_method", "payment_intent_invalid_parameter",
      "payment_method_currency_mismatch", "payment_method_invalid_parameter", "payment_method_unactivated",
      "payment_method_unexpected_state", "payment_method_unsupported_type"]
    outcome: no_effect
  # This is the page with which nginx refuses a request instead of passing it on. [nginx]
  - when: >-
      response.status == 429 && response.text.matches("(?s)^<html>.*<hr><center>nginx[^<]*</center>")
    outcome: no_effect
    retry: true
reconcile:
  # The query lists the customer's payments, because Stripe's search results can lag by an hour. [api]
  query:
    url: https://api.stripe.com/v1/payment_intents?customer=${payload.customer}&limit=100
    headers: {Authorization: "Bearer ${secret.STRIPE_KEY}", Stripe-Version: 2026-08-26.dahlia}
    next: >-
      response.json.has_more
      ? "https://api.stripe.com/v1/payment_intents?customer=" + payload.customer + "&limit=100&starting_after="
      + response.json.data[size(response.json.data) - 1].id : null
  rules:
    - when: response.status == 200 && response.json.data.exists(p, p.metadata.effect == idempotency_key && p.status == "succeeded")
      outcome: succeeded
      means: completed
      provider_ref: response.json.data.filter(p, p.metadata.?effect.orValue("") == idempotency_key)[0].id
      cost: {usd_cents: 'response.json.data.filter(p, p.metadata.?effect.orValue("") == idempotency_key)[0].amount_received'}
    - when: response.status == 200 && response.json.data.exists(p, p.metadata.effect == idempotency_key && p.status == "processing")
      outcome: succeeded
      means: accepted
      provider_ref: response.json.data.filter(p, p.metadata.?effect.orValue("") == idempotency_key)[0].id
    # A PaymentIntent also has the status requires_payment_method before its first attempt, but without an error. [api]
    - when: >-
        response.status == 200 && response.json.data.exists(p, p.metadata.effect == idempotency_key
        && (p.status == "canceled" || p.status == "requires_payment_method" && p.last_payment_error != null))
      outcome: failed
      provider_ref: response.json.data.filter(p, p.metadata.?effect.orValue("") == idempotency_key)[0].id
      cost: {usd_cents: "0"}
    - when: response.status == 200 && response.json.data.all(p, p.metadata.?effect.orValue("") != idempotency_key)
      not_found: true
  # The sources give no upper bound on how long a payment can take to appear in the list.
  not_found_is_conclusive: false
  resubmit_same_key: true # Stripe replays its first response, even if it was a 500. [idempotency]
  auto: true
  auto_for: 168h
# Optional: add an endpoint for /hooks/stripe-payment in Stripe, and put its signing secret into
# secrets/STRIPE_WEBHOOK_SECRET. payment_intent.payment_failed has no rule, because the
# PaymentIntent can still succeed afterwards. [api]
webhook:
  verify: {scheme: stripe, secret: STRIPE_WEBHOOK_SECRET}
  key: request.json.data.object.metadata.effect
  rules:
    - when: request.json.type == "payment_intent.succeeded"
      outcome: succeeded
      means: completed
      provider_ref: request.json.data.object.id
      cost: {usd_cents: request.json.data.object.amount_received}
    # A canceled PaymentIntent makes no more charges. [api /cancel]
    - when: request.json.type == "payment_intent.canceled"
      outcome: failed
      final: true
      provider_ref: request.json.data.object.id
      cost: {usd_cents: "0"}
