# What each response proves under ../stripe-refund.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "re_1", "status": "succeeded"}'
  proves: succeeded, accepted

- status: 200
  body: '{"id": "re_1", "status": "failed"}'
  proves: failed
  note: at no cost

- status: 400
  body: '{"error": {"type": "invalid_request_error", "code": "charge_already_refunded"}}'
  proves: no_effect

- status: 400
  body: '{"error": {"type": "idempotency_error"}}'
  proves: unknown

- status: 401
  body: '{"error": {"type": "invalid_request_error"}}'
  proves: no_effect, retryable

- status: 403
  body: '{"error": {"type": "invalid_request_error", "code": "approval_required"}}'
  proves: unknown
  note: Stripe may perform it later

- status: 429
  body: '{"error": {"type": "invalid_request_error"}}'
  proves: no_effect, retryable

- status: 429
  body: '<html><body>…<hr><center>nginx</center></body></html>'
  proves: no_effect, retryable
  note: nginx did not pass it on
