# What each response proves under ../refund.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"id": "re_1", "status": "succeeded"}'
  proves: succeeded, accepted
  note: if it fails at the bank, effectd reconcile records that as its completion

- status: 200
  body: '{"id": "re_1", "status": "pending"}'
  proves: succeeded, accepted

- status: 200
  body: '{"id": "re_1", "status": "failed"}'
  proves: failed
  note: at no cost

- status: 400
  body: '{"error": {"code": "charge_already_refunded"}}'
  proves: no_effect

- status: 401
  proves: no_effect, retryable

- status: 500
  proves: unknown
