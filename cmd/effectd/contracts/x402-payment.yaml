# Settles a signed payment through an x402 facilitator (version 2, scheme "exact"). Replace the URL. The
# asset is USDC on the Base Sepolia test network. If you change the network, change the asset to match.
#
# The core protocol supports neither queries nor idempotency keys, so only an operator can settle an
# unknown effect. To do so, look up the authorization's nonce on the blockchain.
#
# Sources, in https://github.com/coinbase/x402:
# [spec]        specs/x402-specification-v2.md
# [facilitator] typescript/packages/mechanisms/evm/src/exact/facilitator/eip3009.ts
name: x402-payment
version: 1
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
timeout: 90s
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
  # If a failed payment has a transaction hash, it was broadcast. A payment without a hash may also
  # have been broadcast, because the facilitator drops the hash if waiting for the receipt fails.
  # [facilitator] Therefore, only verification errors prove no_effect. [spec 9]
  - when: >-
      response.status in [200, 400] && response.json.success == false && response.json.?transaction.orValue("") == ""
      && response.json.errorReason in ["insufficient_funds", "invalid_network", "invalid_payload",
      "invalid_payment_requirements", "invalid_scheme", "unsupported_scheme", "invalid_x402_version",
      "invalid_exact_evm_payload_signature", "invalid_exact_evm_payload_recipient_mismatch",
      "invalid_exact_evm_payload_authorization_valid_after", "invalid_exact_evm_payload_authorization_valid_before",
      "invalid_exact_evm_payload_authorization_value_mismatch"]
    outcome: no_effect
    result: '{"errorReason": response.json.errorReason}'
  # These rules assume that authentication and rate limiting happen before settlement. The sources do not confirm this.
  - when: response.status == 429 && !response.text.matches("transaction|errorReason")
    outcome: no_effect
    retry: true
  - when: response.status in [401, 403] && !response.text.matches("transaction|errorReason")
    outcome: no_effect
