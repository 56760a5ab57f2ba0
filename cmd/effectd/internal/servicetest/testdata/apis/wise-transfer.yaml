# Source: https://docs.wise.com/guides/product/send-money/standard-api-transfers.
# This creates a transfer. Funding it can need a signed challenge, and so an executor.
# Unconfirmed: the response's status and members, and that the token is a bearer token.
name: wise-transfer
version: 1
input:
  type: object
  required: [account, quote]
  additionalProperties: false
  properties:
    account: {type: integer, minimum: 1}
    quote: {type: string, format: uuid}
  examples:
    - {account: 8692237, quote: 8fa9be20-ba43-4b15-abbb-9424e1481050}
resource: account/${payload.account}
exposes: [account, quote]
cost: {transfers: "1"}
adapter:
  kind: http
  method: POST
  url: https://api.wise.com/v1/transfers
  headers: {Authorization: "Bearer ${secret.WISE_TOKEN}"}
  body: '{"targetAccount": payload.account, "quoteUuid": payload.quote, "customerTransactionId": idempotency_key, "details": {"reference": "Invoice"}}'
secrets: [WISE_TOKEN]
idempotency: {format: "${uuid4}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: accepted, provider_ref: response.json.id}
