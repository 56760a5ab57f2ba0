# What each response proves under ../x402-payment.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"success": true, "transaction": "0x12ab"}'
  proves: succeeded

- status: 400
  body: '{"success": false, "errorReason": "invalid_payload", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "settlement_pending", "transaction": "0x12ab"}'
  proves: unknown

- status: 400
  proves: unknown

- status: 401
  proves: no_effect, retryable

- status: 429
  body: '{"transaction": "0x12ab"}'
  proves: unknown

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_payload", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_required_amount", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_failed_to_execute_transfer", "transaction": ""}'
  proves: unknown
  note: the broadcast may have reached the chain
