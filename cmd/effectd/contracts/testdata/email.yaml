# What each response proves under ../email.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "49a3999c"}'
  proves: succeeded, accepted

- status: 401
  proves: no_effect, retryable

- status: 409
  proves: unknown

- status: 422
  proves: no_effect

- status: 422
  body: '{"name": "validation_error"}'
  proves: no_effect

- status: 429
  body: '{"name": "rate_limit_exceeded"}'
  proves: no_effect, retryable

- status: 500
  proves: unknown
