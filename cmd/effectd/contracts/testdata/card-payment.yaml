# What each response proves under ../card-payment.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "ch_1", "status": "succeeded", "amount": 5}'
  proves: succeeded
  note: the cost is the amount that was charged

- status: 200
  body: '{"id": "ch_1", "status": "processing", "amount": 5}'
  proves: unknown

- status: 400
  proves: no_effect

- status: 400
  body: '<html>No required SSL certificate was sent</html>'
  proves: no_effect
  note: a gateway refused the request

- status: 400
  body: '{"error": {"type": "idempotency_error"}}'
  proves: unknown
  note: an earlier request used the key

- status: 401
  proves: no_effect, retryable

- status: 402
  body: '{"error": {"code": "card_declined"}}'
  proves: failed
  note: at no cost

- status: 409
  proves: unknown

- status: 429
  proves: no_effect, retryable

- status: 500
  proves: unknown
