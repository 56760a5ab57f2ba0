# Settles a signed payment through an x402 facilitator (version 2, scheme "exact"). Replace the URL. The
# asset is USDC on the Base Sepolia test network. If you change the network, change the asset to match.
#
# The core protocol supports neither queries nor idempotency keys, so only an operator can settle an
# unknown effect. To do so, look up the authorization's nonce on the blockchain.
#
# Sources:
# [spec]    https://github.com/coinbase/x402 at dd927a26, specs/x402-specification-v2.md
# [example] The same repository, examples/typescript/facilitator/basic/index.ts
# [evm]     The npm package @x402/evm 2.29.0, src/exact/facilitator
# [go]      The Go module github.com/x402-foundation/x402/go/v2 v2.33.0, mechanisms/evm/exact/facilitator
name: x402-payment
version: 2
description: Pay for a resource with a signed authorization.
input:
  type: object
  required: [pay_to, amount, authorization]
  additionalProperties: false
  properties:
    pay_to: {type: string, pattern: "^0x[0-9a-fA-F]{40}$"}
    amount: {type: integer, minimum: 1, description: In millionths of a dollar.}
    authorization: {type: object, description: The PaymentPayload that the buyer's wallet has signed.}
  examples:
    - {pay_to: "0x00000000000000000000000000000000000000aa", amount: 10000, authorization: {x402Version: 2}}
resource: wallet/${payload.pay_to}
exposes: [pay_to, amount]
payload: protected # Anybody who has the signed authorization can broadcast it.
cost: {usd_millionths: payload.amount}
expires: 10m # A signed authorization is short-lived. If it ends sooner, give the request that expiry.
keep_trying: true
timeout: 90s
# This is low, because only an operator can settle a lost response.
# An outage can leave 8 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 4
adapter:
  kind: http
  method: POST
  url: https://facilitator.example/settle
  headers: {Authorization: "Bearer ${secret.FACILITATOR_KEY}"} # The protocol specifies no authentication.
  # The payment requirements are built from the fields that the policy and approvers see. The
  # facilitator rejects an authorization that is for a different recipient or amount. [spec 6.1.2, 7.2]
  body: >-
    {"x402Version": 2, "paymentPayload": payload.authorization,
    "paymentRequirements": {"scheme": "exact", "network": "eip155:84532", "amount": string(payload.amount),
    "asset": "0x036CbD53842c5426634e7929541eC2318f3dCF7e", "payTo": payload.pay_to, "maxTimeoutSeconds": 60,
    "extra": {"name": "USDC", "version": "2"}}}
secrets: [FACILITATOR_KEY]
outcomes:
  - when: response.status == 200 && response.json.success == true # [spec 5.3, 7.2]
    outcome: succeeded
    means: completed
    provider_ref: response.json.transaction
  # The facilitator returns these errors only from verification, which precedes the broadcast.
  # [evm verifyEIP3009, verifyPermit2] The last eight are the specification's names. [spec 6.1.2, 9]
  #
  # Do not add invalid_exact_evm_signature, _insufficient_balance, _nonce_already_used,
  # _payload_authorization_valid_before or _valid_after, or invalid_permit2_signature. The facilitator also
  # derives them from a failed broadcast, without a hash. [evm parseEip3009TransferError, mapSettleError]
  - when: >-
      response.status in [200, 400] && response.json.success == false && response.json.?transaction.orValue("") == ""
      && response.json.errorReason in ["invalid_payload", "unsupported_payload_type", "asset_not_deployed_contract",
      "invalid_exact_evm_scheme", "invalid_exact_evm_network_mismatch", "invalid_exact_evm_recipient_mismatch",
      "invalid_exact_evm_missing_eip712_domain", "invalid_exact_evm_non_canonical_signature",
      "invalid_exact_evm_failed_to_verify_signature", "invalid_exact_evm_failed_to_parse_signature",
      "invalid_exact_evm_authorization_value", "invalid_exact_evm_payload_authorization_value_mismatch",
      "invalid_exact_evm_token_name_mismatch", "invalid_exact_evm_token_version_mismatch",
      "invalid_exact_evm_eip3009_not_supported", "invalid_exact_evm_transaction_simulation_failed",
      "eip6492_factory_not_allowed", "invalid_permit2_spender", "invalid_permit2_recipient_mismatch",
      "permit2_deadline_expired", "permit2_not_yet_valid", "permit2_amount_mismatch", "permit2_token_mismatch",
      "permit2_allowance_required", "permit2_simulation_failed", "permit2_insufficient_balance", "permit2_proxy_not_deployed",
      "insufficient_funds", "invalid_network", "invalid_payment_requirements", "invalid_scheme", "unsupported_scheme",
      "invalid_x402_version", "invalid_exact_evm_payload_signature", "invalid_exact_evm_payload_recipient_mismatch"]
    outcome: no_effect
    result: '{"errorReason": response.json.errorReason}'
  # The facilitator for Go has further errors that precede the broadcast. [go verifyEIP3009, settleEIP3009,
  # VerifyPermit2, SettlePermit2] Do not add invalid_exact_evm_failed_to_execute_transfer, which follows it.
  - when: >-
      response.status in [200, 400] && response.json.success == false && response.json.?transaction.orValue("") == ""
      && response.json.errorReason in ["invalid_exact_evm_payload", "invalid_exact_evm_required_amount",
      "invalid_exact_evm_payload_missing_signature", "invalid_exact_evm_signature_format",
      "invalid_exact_evm_failed_to_get_network_config", "invalid_exact_evm_payload_undeployed_smart_wallet",
      "invalid_exact_evm_verification_failed"]
    outcome: no_effect
    result: '{"errorReason": response.json.errorReason}'
  # Verification also rejects an invalid gas sponsorship. [evm verifyPermit2]
  - when: >-
      response.status in [200, 400] && response.json.success == false && response.json.?transaction.orValue("") == ""
      && response.json.errorReason in ["invalid_eip2612_extension_format", "eip2612_from_mismatch", "eip2612_asset_mismatch",
      "eip2612_spender_not_permit2", "eip2612_deadline_expired", "invalid_erc20_approval_extension_format",
      "erc20_approval_from_mismatch", "erc20_approval_asset_mismatch", "erc20_approval_spender_not_permit2",
      "erc20_approval_tx_wrong_target", "erc20_approval_tx_wrong_selector", "erc20_approval_tx_wrong_spender",
      "erc20_approval_tx_invalid_calldata", "erc20_approval_tx_signer_mismatch", "erc20_approval_tx_invalid_signature",
      "erc20_approval_tx_parse_failed"]
    outcome: no_effect
    result: '{"errorReason": response.json.errorReason}'
  # The facilitator could not deploy the payer's wallet, and returned before the transfer. [evm settleEIP3009]
  - when: response.status in [200, 400] && response.json.errorReason == "smart_wallet_deployment_failed"
    outcome: failed
    cost: {usd_millionths: "0"}
  # A facilitator answers with 200, 400 or 500, so 401 and 429 come from a gateway in front of it. [example]
  # If your gateway's errors have other codes, add those that prove a refusal.
  - when: >-
      response.status in [401, 429] && !response.text.matches("transaction|errorReason")
      && (!response.text.matches('"(code|name|errorType)"')
      || response.json.errorType in ["unauthorized", "rate_limit_exceeded"])
    outcome: no_effect
    retry: true
  # So does 403. [example] A JSON body proves the refusal only if it adds nothing to the status.
  - when: >-
      response.status == 403 && !response.text.matches("transaction|errorReason")
      && (!response.text.contains('":') || response.json.all(key, response.json[key] in [403, "Forbidden",
      "forbidden"]))
    outcome: no_effect
