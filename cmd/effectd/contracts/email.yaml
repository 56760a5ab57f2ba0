# A template for a mail service. It is not based on a real service, so test it with
# "effectd operation probe". For Resend, start from resend-email.
#
# Sources:
# [assumed] None. Confirm each rule with this mark in your service's documentation, or remove the rule.
name: email
version: 2
description: Send an e-mail.
input:
  type: object
  required: [to, subject, text]
  additionalProperties: false
  properties:
    to: {type: string, format: email}
    subject: {type: string, minLength: 1, maxLength: 200}
    text: {type: string, minLength: 1, maxLength: 20000}
resource: mailbox/${payload.to}
# The subject and the text are encrypted outside the log, and "effectd payload shred" erases them.
# The recipient stays in the log permanently.
payload: protected
exposes: [to]
cost: {emails: "1"}
expires: 24h
keep_trying: true
timeout: 30s
# This allows about 128 sends a second if each takes 0.5 s.
# An outage can leave 68 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 64
adapter:
  kind: http
  method: POST
  url: https://mail.example/emails
  headers: {Authorization: "Bearer ${secret.MAIL_KEY}"}
  body: '{"from": "effects@yours.example", "to": [payload.to], "subject": payload.subject, "text": payload.text}'
secrets: [MAIL_KEY]
# Each request has an Idempotency-Key header, which many mail services, such as Mailpit, ignore. If yours documents
# that it sends once per key, uncomment the next line, enter its terms, and test them with a probe.
# idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
# The error codes are examples, and are read from "name". List your service's codes instead, but only
# those that prove a refusal. A code that the service adds later then leaves the effect unknown.
# The tests of response.text accept an error that has no code, such as a gateway's page.
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: accepted, provider_ref: response.json.id}
  # The service throttles before it acts. [assumed]
  - when: >-
      response.status == 429
      && (!response.text.matches('"(code|name)"')
      || response.json.name in ["rate_limit", "rate_limited", "rate_limit_exceeded"])
    outcome: no_effect
    retry: true
  # The service checks the API key before it acts, and the step can be retried with a valid one. [assumed]
  - when: >-
      response.status in [400, 401, 403] && !response.text.lowerAscii().contains("idempoten")
      && (response.status == 401 && !response.text.matches('"(code|name)"')
      || response.text.contains('"name"')
      && response.json.name in ["unauthorized", "invalid_api_key", "missing_api_key", "api_key_expired"])
    outcome: no_effect
    retry: true
  # The service validates a request before it acts. [assumed] An idempotency error means that an
  # earlier request used the same key and may have sent the message.
  - when: >-
      response.status in [400, 403, 404, 422] && !response.text.lowerAscii().contains("idempoten")
      && (!response.text.contains('":')
      || response.json.name in ["validation_error", "missing_required_field", "invalid_from_address", "not_found"])
    outcome: no_effect
# Uncomment this only after the probe has confirmed "idempotency". A service that ignores the key sends a second mail.
# reconcile: {resubmit_same_key: true}
