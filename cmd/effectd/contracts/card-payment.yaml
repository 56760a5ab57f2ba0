# A template for a card payment service. It is not based on a real service, so test it with
# "effectd operation probe". For Stripe, start from stripe-payment.
#
# Sources:
# [assumed] None. Confirm each rule with this mark in your service's documentation, or remove the rule.
name: card-payment
version: 2
description: Charge a customer's card.
input:
  type: object
  required: [customer, amount]
  additionalProperties: false
  properties:
    customer: {type: string, minLength: 1, maxLength: 100}
    amount: {type: integer, minimum: 1, description: In cents.}
resource: customer/${payload.customer}
exposes: [customer, amount]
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
  url: https://payments.example/v1/charges
  headers: {Authorization: "Bearer ${secret.PAYMENTS_KEY}"}
  body: '{"customer": payload.customer, "amount": payload.amount, "currency": "usd", "metadata": {"effect": idempotency_key}}'
secrets: [PAYMENTS_KEY]
# Each request has an Idempotency-Key header. If your service documents that it charges once per key, uncomment
# the next line, enter its terms, and test them with a probe.
# idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
# The error codes are examples, and are read from "error.code". List your service's codes instead, but only
# those that prove a refusal. A code that the service adds later then leaves the effect unknown.
# The tests of response.text accept an error that has no code, such as a gateway's page.
outcomes:
  - when: response.status == 200 && response.json.status == "succeeded"
    outcome: succeeded
    means: completed
    provider_ref: response.json.id
    cost: {usd_cents: response.json.amount}
  # The card was declined. [assumed]
  - when: >-
      response.status == 402
      && (!response.text.contains('":')
      || response.json.error.?code.orValue(null) in [null, "card_declined", "expired_card", "incorrect_cvc",
      "insufficient_funds"])
    outcome: failed
    cost: {usd_cents: "0"}
    expected: true # The customer sees the decline at the checkout. Remove this line if nobody does.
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
  # earlier request used the same key and may have charged the card.
  - when: >-
      response.status in [400, 403, 404] && !response.text.lowerAscii().contains("idempoten")
      && (!response.text.contains('":')
      || response.json.error.?code.orValue(null) in [null, "invalid_request", "validation_error", "parameter_missing",
      "resource_missing", "forbidden", "amount_too_large", "amount_too_small"])
    outcome: no_effect
reconcile:
  query:
    url: https://payments.example/v1/charges?effect=${idempotency_key}
    headers: {Authorization: "Bearer ${secret.PAYMENTS_KEY}"}
  # A service may ignore a filter that it does not support, so every rule checks the idempotency key itself.
  rules:
    - when: response.status == 200 && response.json.data.exists(c, c.metadata.effect == idempotency_key && c.status == "succeeded")
      outcome: succeeded
      means: completed
      provider_ref: >-
        response.json.data.filter(c, c.?metadata.orValue(null) != null
        && c.metadata.?effect.orValue("") == idempotency_key && c.status == "succeeded")[0].id
      cost:
        usd_cents: >-
          response.json.data.filter(c, c.?metadata.orValue(null) != null
          && c.metadata.?effect.orValue("") == idempotency_key && c.status == "succeeded")[0].amount
    # A failed charge never succeeds later. [assumed]
    - when: response.status == 200 && response.json.data.exists(c, c.metadata.effect == idempotency_key && c.status == "failed")
      outcome: failed
      provider_ref: >-
        response.json.data.filter(c, c.?metadata.orValue(null) != null
        && c.metadata.?effect.orValue("") == idempotency_key && c.status == "failed")[0].id
      cost: {usd_cents: "0"}
    - when: response.status == 200 && !response.text.contains(idempotency_key) && has(response.json.data)
      not_found: true
  not_found_is_conclusive: false
  # Uncomment this only after the probe has confirmed "idempotency". A service that ignores the key charges twice.
  # resubmit_same_key: true
