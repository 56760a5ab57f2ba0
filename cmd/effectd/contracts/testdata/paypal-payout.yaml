# What each response proves under ../paypal-payout.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 201
  body: '{"batch_header": {"payout_batch_id": "B1", "batch_status": "PENDING"}}'
  proves: succeeded, accepted

- status: 400
  body: '{"name": "INVALID_REQUEST"}'
  proves: no_effect

- status: 400
  body: '{"name": "…", "details": [{"field": "SENDER_BATCH_ID"}], "links": [{"href": "https://api-m.paypal.com/v1/payments/payouts/B1"}]}'
  proves: succeeded, accepted
  note: the link is to the original payout

- status: 400
  body: '{"name": "…", "details": [{"field": "SENDER_BATCH_ID"}]}'
  proves: unknown
  note: it may be a duplicate

- status: 400
  body: '{"name": "PREVIOUS_REQUEST_IN_PROGRESS"}'
  proves: unknown

- status: 400
  body: '{"name": "VALIDATION_ERROR", "details": [{"issue": "Receiver is invalid"}]}'
  proves: no_effect

- status: 401
  body: '{"error": "invalid_token", "error_description": "Token signature verification failed"}'
  proves: no_effect, retryable
  note: with a new token

- status: 401
  body: '{"name": "AUTHENTICATION_FAILURE"}'
  proves: no_effect, retryable
  note: with a new token

- status: 401
  body: '<html>'
  proves: unknown
  note: it is not PayPal's response

- status: 422
  body: '{"name": "INSUFFICIENT_FUNDS"}'
  proves: no_effect, retryable

- status: 422
  body: '{"name": "UNPROCESSABLE_ENTITY", "details": [{"issue": "INSUFFICIENT_FUNDS"}]}'
  proves: no_effect, retryable

- status: 429
  proves: no_effect, retryable

- status: 429
  body: '{"name": "RATE_LIMIT_REACHED"}'
  proves: no_effect, retryable

- status: 500
  proves: unknown
