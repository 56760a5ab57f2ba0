# What each response proves under ../x402-settle.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"success": true, "transaction": "0x12ab"}'
  proves: succeeded

- status: 200
  body: '{"success": false, "errorReason": "insufficient_funds", "transaction": ""}'
  proves: no_effect
  note: this request broadcast nothing. The authorization stays valid until it expires

- status: 200
  body: '{"success": false, "errorReason": "invalid_exact_evm_recipient_mismatch", "transaction": ""}'
  proves: no_effect

- status: 200
  body: '{"success": false, "errorReason": "invalid_exact_evm_insufficient_balance", "transaction": ""}'
  proves: unknown
  note: a failed broadcast has the same name

- status: 200
  body: '{"success": false, "errorReason": "unexpected_settle_error", "transaction": ""}'
  proves: unknown
  note: it may have been broadcast

- status: 400
  body: '{"success": false, "errorReason": "settlement_pending", "transaction": "0x12ab"}'
  proves: unknown
  note: it was broadcast

- status: 400
  body: '{"success": false, "errorReason": "insufficient_funds", "transaction": "0x12ab"}'
  proves: unknown

- status: 401
  proves: no_effect, retryable

- status: 403
  body: '{"message": "Forbidden"}'
  proves: no_effect

- status: 429
  proves: no_effect, retryable
  note: it comes from a gateway in front of the facilitator

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_payload", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_required_amount", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_payload_missing_signature", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_signature_format", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_failed_to_get_network_config", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_payload_undeployed_smart_wallet", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_verification_failed", "transaction": ""}'
  proves: no_effect

- status: 400
  body: '{"success": false, "errorReason": "invalid_exact_evm_failed_to_execute_transfer", "transaction": ""}'
  proves: unknown
  note: the broadcast may have reached the chain
