# What each response proves under ../resend-email.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "49a3999c"}'
  proves: succeeded, accepted

- status: 400
  body: '{"name": "validation_error", "message": "API key is invalid"}'
  proves: no_effect, retryable

- status: 401
  proves: no_effect, retryable

- status: 403
  body: '{"name": "suspended_api_key"}'
  proves: no_effect, retryable

- status: 403
  body: '<html>Forbidden</html>'
  proves: no_effect

- status: 409
  proves: unknown
  note: another request has the same key

- status: 422
  proves: no_effect

- status: 422
  body: '{"name": "validation_error"}'
  proves: no_effect

- status: 429
  proves: no_effect, retryable

- status: 429
  body: '{"name": "rate_limit_exceeded"}'
  proves: no_effect, retryable
