# Source: https://docs.cloud.google.com/php/docs/reference/cloud-compute/latest/V1.DeleteInstanceRequest.
# requestId must be a UUID.
# Unconfirmed: the token URL, the scope, the filter, and the members of an operation.
name: google-delete-instance
version: 1
input:
  type: object
  required: [instance]
  additionalProperties: false
  properties:
    instance: {type: string, minLength: 1}
  examples:
    - {instance: web-1}
resource: instance/${payload.instance}
exposes: [instance]
cost: {}
adapter:
  kind: http
  method: DELETE
  url: https://compute.googleapis.com/compute/v1/projects/shop/zones/us-east1-b/instances/${payload.instance}?requestId=${idempotency_key}
  auth:
    kind: oauth2
    grant: jwt_bearer
    token_url: https://oauth2.googleapis.com/token
    issuer: effectd@shop.iam.gserviceaccount.com
    key: PRIVATE_KEY
    scopes: ["https://www.googleapis.com/auth/compute"]
  body: none
secrets: [PRIVATE_KEY]
# Google reads the key from the URL. Under its default name, the header would let a proxy repeat the request.
idempotency: {header: Request-Id, format: "${uuid4}", retention: 1h}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: accepted, provider_ref: response.json.name}
reconcile:
  query:
    url: https://compute.googleapis.com/compute/v1/projects/shop/zones/us-east1-b/operations?filter=clientOperationId%3D${idempotency_key}
  rules:
    - when: response.status == 200 && response.json.items.exists(o, o.clientOperationId == idempotency_key && o.status == "DONE" && !has(o.error))
      outcome: succeeded
