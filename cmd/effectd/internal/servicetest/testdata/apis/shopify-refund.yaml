# Sources: https://shopify.dev/docs/api/admin-graphql/2026-01/payloads/RefundCreatePayload and
# https://shopify.dev/changelog/adding-idempotency-for-inventory-adjustments-and-refund-mutations.
# Unconfirmed: the URL, the token's header, and the members of RefundInput.
name: shopify-refund
version: 1
input:
  type: object
  required: [order, item]
  additionalProperties: false
  properties:
    order: {type: string, minLength: 1}
    item: {type: string, minLength: 1}
  examples:
    - {order: "gid://shopify/Order/1", item: "gid://shopify/LineItem/2"}
resource: order/${payload.order}
exposes: [order, item]
cost: {refunds: "1"}
adapter:
  kind: http
  method: POST
  url: https://shop.myshopify.com/admin/api/2026-01/graphql.json
  headers: {X-Shopify-Access-Token: "${secret.SHOPIFY_TOKEN}"}
  body: >-
    {"query": "mutation($input: RefundInput!, $key: String!) { refundCreate(input: $input) @idempotent(key: $key) { refund { id } userErrors { message } } }",
    "variables": {"key": idempotency_key, "input": {"orderId": payload.order, "refundLineItems": [{"lineItemId": payload.item, "quantity": 1}]}}}
secrets: [SHOPIFY_TOKEN]
idempotency: {format: "${uuid4}"}
outcomes:
  - when: response.status == 200 && size(response.json.data.refundCreate.userErrors) == 0
    outcome: succeeded
    means: accepted
    provider_ref: response.json.data.refundCreate.refund.id
