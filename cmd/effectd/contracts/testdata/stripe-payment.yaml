# What each response proves under ../stripe-payment.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "pi_1", "status": "succeeded", "amount_received": 500}'
  proves: succeeded
  note: the cost is the amount received

- status: 200
  body: '{"id": "pi_1", "status": "processing"}'
  proves: succeeded, accepted

- status: 200
  body: '{"id": "pi_1", "status": "requires_action"}'
  proves: unknown

- status: 400
  body: '{"error": {"type": "invalid_request_error"}}'
  proves: no_effect

- status: 400
  body: '{"error": {"type": "idempotency_error"}}'
  proves: unknown
  note: an earlier request used the key

- status: 400
  body: '{"error": {"type": "invalid_request_error", "code": "resource_missing"}}'
  proves: no_effect

- status: 401
  body: '{"error": {"type": "invalid_request_error"}}'
  proves: no_effect, retryable

- status: 401
  body: '{"error": {"type": "invalid_request_error", "code": "api_key_expired"}}'
  proves: no_effect, retryable

- status: 402
  body: '{"error": {"type": "card_error", "code": "card_declined"}}'
  proves: failed
  note: at no cost

- status: 402
  body: '{"error": {"type": "card_error", "code": "authentication_required", "payment_intent": {"id": "pi_1"}}}'
  proves: failed
  note: at no cost, with the reference pi_1

- status: 402
  body: '{"error": {"type": "card_error", "payment_intent": {"id": "pi_1", "status": "processing"}}}'
  proves: unknown

- status: 403
  body: '{"error": {"type": "invalid_request_error", "code": "approval_required"}}'
  proves: unknown
  note: Stripe may perform it later

- status: 429
  body: '{"error": {"type": "invalid_request_error", "code": "rate_limit"}}'
  proves: no_effect, retryable

- status: 429
  body: '<html><body>…<hr><center>nginx</center></body></html>'
  proves: no_effect, retryable
  note: nginx did not pass it on

- status: 500
  body: '{"error": {"type": "api_error"}}'
  proves: unknown
