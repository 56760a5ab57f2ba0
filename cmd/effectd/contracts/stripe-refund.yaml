# Refunds a payment that stripe-payment made on this ledger. Put a test key into secrets/STRIPE_KEY first.
#
# Sources:
# [api]         Stripe's OpenAPI document, version 2026-08-26.dahlia, /v1/refunds
# [idempotency] https://docs.stripe.com/api/idempotent_requests
# [errors]      https://docs.stripe.com/error-low-level
# [statuses]    https://docs.stripe.com/api/errors
# [limits]      https://docs.stripe.com/rate-limits
# [codes]       https://github.com/stripe/stripe-go at a1e3932f6, error.go
# [nginx]       https://nginx.org/en/docs/http/ngx_http_limit_req_module.html
# [approvals]   https://docs.stripe.com/account/approvals
# [refunds]     https://docs.stripe.com/refunds
name: stripe-refund
version: 2
description: Refund all or part of a Stripe payment.
input:
  type: object
  required: [payment, amount]
  additionalProperties: false
  properties:
    payment: {type: string, format: effect-ref, description: The effect id of the payment.}
    amount: {type: integer, minimum: 1, maximum: 99999999, description: In cents.}
resource: "payment/${references.payment.provider_ref}"
exposes: [payment, amount]
# These do not limit the sum of several refunds. If you rename stripe-payment, change its name here.
conditions:
  - when: references.payment.operation == "stripe-payment" && references.payment.outcome == "succeeded"
    message: Only a successful payment can be refunded.
  - when: payload.amount <= references.payment.cost.usd_cents
    message: A refund cannot be larger than its payment.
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
  url: https://api.stripe.com/v1/refunds
  headers: {Authorization: "Bearer ${secret.STRIPE_KEY}", Stripe-Version: 2026-08-26.dahlia}
  encoding: form
  body: >-
    {"payment_intent": references.payment.provider_ref,
    "amount": payload.amount, "metadata": {"effect": idempotency_key}}
secrets: [STRIPE_KEY, STRIPE_REFUND_WEBHOOK_SECRET]
# Stripe retains an idempotency key for at least 24 hours. It does not execute a concurrent request
# with the same key, and it rejects a key that is reused with different parameters. [idempotency]
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  # Stripe submits the refund to the customer's bank, where it can still fail, so none of these
  # statuses is treated as completed. [api] [refunds]
  - when: response.status == 200 && response.json.status in ["succeeded", "pending", "requires_action"]
    outcome: succeeded
    means: accepted
    provider_ref: response.json.id
  # Stripe has put the amount back into your balance. [api failure_balance_transaction] [refunds]
  - when: response.status == 200 && response.json.status in ["failed", "canceled"]
    outcome: failed
    provider_ref: response.json.id
    cost: {usd_cents: "0"}
  # Stripe applies rate limits before it checks idempotency, so a retry with the same key can succeed. [errors]
  # It does not process a request that timed out on a lock either. [limits "Object lock timeouts"]
  - when: >-
      response.status == 429 && response.json.error.type in ["invalid_request_error", "rate_limit_error"]
      && response.json.error.?code.orValue(null) in [null, "rate_limit", "lock_timeout"]
    outcome: no_effect
    retry: true
  # Stripe rejected the API key, and the step can be retried with a valid one. [statuses]
  - when: >-
      response.status in [400, 401, 403] && response.json.error.type == "invalid_request_error"
      && (response.status == 401 && response.json.error.?code.orValue(null) in [null]
      || response.json.error.?code.orValue(null) in ["api_key_expired", "platform_api_key_expired",
      "secret_key_required"])
    outcome: no_effect
    retry: true
  # The request failed, for example because too little is left to refund. [api] [statuses]
  # idempotency_error is excluded because an earlier request used that key. [errors]
  # Some of these errors have no code, which is listed as null. [codes] Do not add approval_required:
  # Stripe performs that request when its own reviewer agrees. [approvals]
  - when: >-
      response.status in [400, 402, 403, 404] && response.json.error.type == "invalid_request_error"
      && response.json.error.?code.orValue(null) in [null, "account_invalid", "amount_too_large", "amount_too_small",
      "livemode_mismatch", "more_permissions_required", "parameter_invalid_empty", "parameter_invalid_integer",
      "parameter_invalid_string_blank", "parameter_invalid_string_empty", "parameter_missing", "parameter_unknown",
      "parameters_exclusive", "resource_missing", "testmode_charges_only", "tls_version_unsupported",
      "balance_insufficient", "charge_invalid_parameter", "invalid_charge_amount", "payment_intent_unexpected_state",
      "charge_already_refunded",
      "charge_disputed", "charge_not_refundable", "insufficient_funds", "refund_disputed_payment"]
    outcome: no_effect
  # This is the page with which nginx refuses a request instead of passing it on. [nginx]
  - when: >-
      response.status == 429 && response.text.matches("(?s)^<html>.*<hr><center>nginx[^<]*</center>")
    outcome: no_effect
    retry: true
reconcile:
  # Refunds cannot be searched by metadata, so the query lists the payment's refunds. [api]
  query:
    url: "https://api.stripe.com/v1/refunds?payment_intent=${references.payment.provider_ref}&limit=100"
    headers: {Authorization: "Bearer ${secret.STRIPE_KEY}", Stripe-Version: 2026-08-26.dahlia}
    next: >-
      response.json.has_more
      ? "https://api.stripe.com/v1/refunds?payment_intent="
      + references.payment.provider_ref
      + "&limit=100&starting_after=" + response.json.data[size(response.json.data) - 1].id : null
  rules:
    - when: >-
        response.status == 200 && response.json.data.exists(r, r.metadata.effect == idempotency_key
        && r.status in ["succeeded", "pending", "requires_action"])
      outcome: succeeded
      means: accepted
      provider_ref: response.json.data.filter(r, r.metadata != null && r.metadata.?effect.orValue("") == idempotency_key)[0].id
    # Stripe has put the amount back into your balance. [api failure_balance_transaction] [refunds]
    - when: >-
        response.status == 200 && response.json.data.exists(r, r.metadata.effect == idempotency_key
        && r.status in ["failed", "canceled"])
      outcome: failed
      provider_ref: response.json.data.filter(r, r.metadata != null && r.metadata.?effect.orValue("") == idempotency_key)[0].id
      cost: {usd_cents: "0"}
    - when: response.status == 200 && response.json.data.all(r, r.metadata == null || r.metadata.?effect.orValue("") != idempotency_key)
      not_found: true
  # The sources give no upper bound on how long a refund can take to appear in the list.
  not_found_is_conclusive: false
  resubmit_same_key: true # Stripe replays its first response, even if it was a 500. [idempotency]
  auto: true
  auto_for: 1080h # A refund can fail up to 30 days after it was posted, so poll for 45. [refunds]
# Optional: add an endpoint for /hooks/stripe-refund in Stripe, and put its signing secret into
# secrets/STRIPE_REFUND_WEBHOOK_SECRET.
webhook:
  verify: {scheme: stripe, secret: STRIPE_REFUND_WEBHOOK_SECRET}
  key: request.json.data.object.metadata.effect
  rules:
    - when: request.json.data.object.object == "refund" && request.json.data.object.status in ["succeeded", "pending", "requires_action"]
      outcome: succeeded
      means: accepted
      provider_ref: request.json.data.object.id
    # Stripe has put the amount back into your balance. [api failure_balance_transaction] [refunds]
    - when: request.json.data.object.object == "refund" && request.json.data.object.status in ["failed", "canceled"]
      outcome: failed
      final: true
      provider_ref: request.json.data.object.id
      cost: {usd_cents: "0"}
