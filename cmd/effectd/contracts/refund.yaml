# A template for refunding a charge made with card-payment on this ledger. It is not based on a real
# service, so test it with "effectd operation probe". For Stripe, start from stripe-refund.
#
# Sources:
# [assumed] None. Confirm each rule with this mark in your service's documentation, or remove the rule.
name: refund
version: 2
description: Give a customer money back.
input:
  type: object
  required: [charge, amount]
  additionalProperties: false
  properties:
    charge: {type: string, format: effect-ref, description: The effect id of the charge.}
    charge_ref: {type: string, maxLength: 100, description: Ignored. The charge is the one that the effect made.}
    amount: {type: integer, minimum: 1, description: In cents.}
resource: charge/${references.charge.provider_ref}
payload: protected
exposes: [charge, amount]
# These do not limit the sum of several refunds. If you rename card-payment, change its name here.
conditions:
  - when: references.charge.operation == "card-payment" && references.charge.outcome == "succeeded"
    message: Only a successful payment can be refunded.
  - when: payload.amount <= references.charge.cost.usd_cents
    message: A refund cannot be larger than its payment.
cost: {usd_cents: payload.amount}
expires: 24h
keep_trying: true
timeout: 30s
# This allows about 32 sends a second if each takes 0.5 s.
# An outage can leave 20 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 16
adapter:
  kind: http
  method: POST
  url: https://payments.example/v1/refunds
  headers: {Authorization: "Bearer ${secret.PAYMENTS_KEY}"}
  # The charge ID comes from the referenced effect, which approvers can see, and not from the producer.
  body: '{"charge": references.charge.provider_ref, "amount": payload.amount, "metadata": {"effect": idempotency_key}}'
secrets: [PAYMENTS_KEY]
# Each request has an Idempotency-Key header. If your service documents that it refunds once per key, uncomment
# the next line, enter its terms, and test them with a probe.
# idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
# The error codes are examples, and are read from "error.code". List your service's codes instead, but only
# those that prove a refusal. A code that the service adds later then leaves the effect unknown.
# The tests of response.text accept an error that has no code, such as a gateway's page.
outcomes:
  # A refund that has succeeded at the service can still fail at the customer's bank.
  - when: response.status == 200 && response.json.status in ["succeeded", "pending"]
    outcome: succeeded
    means: accepted
    provider_ref: response.json.id
  # A failed refund never succeeds later. [assumed]
  - when: response.status == 200 && response.json.status == "failed"
    outcome: failed
    provider_ref: response.json.id
    cost: {usd_cents: "0"}
  # The service throttles before it acts. [assumed]
  - when: >-
      response.status == 429
      && (!response.text.matches('"(code|name)"')
      || response.json.error.code in ["rate_limit", "rate_limited", "rate_limit_exceeded"])
    outcome: no_effect
    retry: true
  # The service checks the API key before it acts, and the step can be retried with a valid one. [assumed]
  - when: >-
      response.status == 401 && !response.text.lowerAscii().contains("idempoten")
      && (!response.text.matches('"(code|name)"')
      || response.json.error.code in ["unauthorized", "invalid_api_key", "missing_api_key", "api_key_expired"])
    outcome: no_effect
    retry: true
  # The service validates a request before it acts. [assumed] An idempotency error means that an
  # earlier request used the same key and may have refunded the charge.
  - when: >-
      response.status in [400, 403, 404] && !response.text.lowerAscii().contains("idempoten")
      && (!response.text.contains('":')
      || response.json.error.?code.orValue(null) in [null, "invalid_request", "validation_error", "parameter_missing",
      "resource_missing", "forbidden", "amount_too_large", "charge_already_refunded", "charge_disputed"])
    outcome: no_effect
reconcile:
  query:
    url: https://payments.example/v1/refunds?effect=${idempotency_key}
    headers: {Authorization: "Bearer ${secret.PAYMENTS_KEY}"}
  # A service may ignore a filter that it does not support, so every rule checks the idempotency key itself.
  rules:
    - when: >-
        response.status == 200 && response.json.data.exists(r, r.metadata.effect == idempotency_key
        && r.status in ["succeeded", "pending"])
      outcome: succeeded
      means: accepted
      provider_ref: >-
        response.json.data.filter(r, r.?metadata.orValue(null) != null
        && r.metadata.?effect.orValue("") == idempotency_key && r.status in ["succeeded", "pending"])[0].id
    # A failed refund never succeeds later. [assumed]
    - when: response.status == 200 && response.json.data.exists(r, r.metadata.effect == idempotency_key && r.status == "failed")
      outcome: failed
      provider_ref: >-
        response.json.data.filter(r, r.?metadata.orValue(null) != null
        && r.metadata.?effect.orValue("") == idempotency_key && r.status == "failed")[0].id
      cost: {usd_cents: "0"}
    - when: response.status == 200 && !response.text.contains(idempotency_key) && has(response.json.data)
      not_found: true
  not_found_is_conclusive: false
  # Uncomment this only after the probe has confirmed "idempotency". A service that ignores the key refunds twice.
  # resubmit_same_key: true
