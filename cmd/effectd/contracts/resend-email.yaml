# Sends an email through Resend. Replace the "from" address with an address in your verified domain.
# The reconciliation query requires an API key with full access.
#
# Sources:
# [api]         https://github.com/resend/resend-openapi, version 1.5.0
# [idempotency] https://resend.com/docs/dashboard/emails/idempotency-keys
# [errors]      https://github.com/resend/resend-skills at 044372f, skills/resend/references/sending/best-practices.md
# [codes]       https://resend.com/docs/api-reference/errors
# [guide]       The same repository, skills/resend/SKILL.md
# [events]      The same repository, skills/resend/references/webhooks.md
# [sdk]         https://github.com/resend/resend-node, the error codes, the webhook types and webhooks.verify
name: resend-email
version: 2
description: Send an email through Resend.
input:
  type: object
  required: [to, subject, text]
  additionalProperties: false
  properties:
    to: {type: string, format: email}
    subject: {type: string, minLength: 1, maxLength: 200}
    text: {type: string, minLength: 1, maxLength: 20000}
  examples:
    - {to: delivered@resend.dev, subject: Your order, text: It has shipped.}
resource: mailbox/${payload.to}
# The subject and the text are encrypted outside the log, and "effectd payload shred" erases them.
# The recipient stays in the log permanently.
payload: protected
exposes: [to]
cost: {emails: "1"}
expires: 24h # The idempotency key's retention would end a longer permit.
keep_trying: true
timeout: 30s
# This is enough for the rate below, so raise both together.
# An outage can leave 8 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 4
rate: 2/s # This is Resend's default rate limit. Raise it to match your account's limit. [guide]
adapter:
  kind: http
  method: POST
  url: https://api.resend.com/emails
  headers: {Authorization: "Bearer ${secret.RESEND_KEY}"}
  body: '{"from": "onboarding@resend.dev", "to": [payload.to], "subject": payload.subject, "text": payload.text}'
secrets: [RESEND_KEY, RESEND_WEBHOOK_SECRET]
# For 24 hours, Resend replays its response to a repeated request instead of sending a second email. [idempotency]
# It returns 409 for a concurrent request, or if the key is reused with a different payload. [errors]
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: accepted, provider_ref: response.json.id} # [api]
  # The request is safe to retry. [errors 135, 172] [codes]
  - when: >-
      response.status == 429
      && (!response.text.matches('"(code|name)"')
      || response.json.name in ["rate_limit_exceeded", "daily_quota_exceeded", "monthly_quota_exceeded"])
    outcome: no_effect
    retry: true
  # Resend rejected the API key. [codes]
  - when: >-
      response.status == 401
      && (!response.text.matches('"(code|name)"')
      || response.json.name in ["missing_api_key", "invalid_api_key", "restricted_api_key", "validation_error"])
    outcome: no_effect
    retry: true
  # Resend also rejects an API key with 400 if it is malformed, and with 403 if it is inactive. [codes]
  - when: >-
      response.status in [400, 403] && response.text.contains('"name"')
      && (response.json.name in ["missing_api_key", "invalid_api_key", "restricted_api_key", "suspended_api_key"]
      || response.json.name == "validation_error" && response.text.matches('"message": *"API key is invalid'))
    outcome: no_effect
    retry: true
    result: '{"name": response.json.name}'
  # Resend rejected the parameters, the domain or the URL. [codes] [sdk] A body without JSON
  # members, such as a gateway's page, has no code.
  - when: >-
      response.status in [400, 403, 404, 405, 422]
      && (!response.text.contains('":')
      || response.json.name in ["validation_error", "invalid_idempotency_key", "invalid_access", "invalid_permission",
      "not_found", "method_not_allowed", "invalid_attachment", "invalid_from_address", "invalid_parameter",
      "invalid_region", "missing_required_field", "missing_required_parameter"])
    outcome: no_effect
reconcile:
  # An email can only be looked up by its Resend ID. [api] If the response was lost, use resubmit_same_key.
  query:
    url: https://api.resend.com/emails/${provider_ref}
    headers: {Authorization: "Bearer ${secret.RESEND_KEY}"}
  rules:
    # These rules map the values of last_event to outcomes. [api]
    - when: >-
        response.status == 200 && response.json.id == provider_ref
        && response.json.last_event in ["delivered", "opened", "clicked", "complained"]
      outcome: succeeded
      means: completed
    # The recipient does not accept the email. [events] [guide 262] It stays charged, and needs no attention.
    # Remove "expected" here and in the webhook if somebody must act on each bounce.
    - when: >-
        response.status == 200 && response.json.id == provider_ref
        && response.json.last_event in ["bounced", "suppressed"]
      outcome: failed
      cost: {emails: "1"}
      expected: true
      result: '{"last_event": response.json.last_event}'
    # Resend has stopped trying to deliver the email. [events] [guide 262]
    - when: >-
        response.status == 200 && response.json.id == provider_ref
        && response.json.last_event in ["failed", "canceled"]
      outcome: failed
      result: '{"last_event": response.json.last_event}'
    - when: response.status == 200 && response.json.id == provider_ref
      outcome: succeeded
      means: accepted
  resubmit_same_key: true # [idempotency]
  auto_for: 72h
# Optional: add a webhook for /hooks/resend-email in Resend, and put its signing secret into
# secrets/RESEND_WEBHOOK_SECRET. [sdk]
webhook:
  verify: {scheme: standard, secret: RESEND_WEBHOOK_SECRET}
  provider_ref: request.json.data.email_id
  rules:
    - {when: 'request.json.type == "email.delivered"', outcome: succeeded, means: completed}
    # The recipient does not accept the email. [events] [guide 262]
    - when: request.json.type in ["email.bounced", "email.suppressed"]
      outcome: failed
      final: true
      cost: {emails: "1"}
      expected: true
      result: '{"last_event": request.json.type.substring(6)}'
    # Resend has stopped trying to deliver the email. [events] [guide 262]
    - when: request.json.type == "email.failed"
      outcome: failed
      final: true
      result: '{"last_event": request.json.type.substring(6)}'
