# A template for deleting a stored object, if it has not changed since the producer read it. It
# describes no particular service, so test its guarantees with "effectd operation probe". For Amazon S3,
# start from s3-delete.
name: delete-object
version: 1
description: Delete a stored object.
input:
  type: object
  required: [name]
  additionalProperties: false
  properties: {name: {type: string, minLength: 1, maxLength: 500}}
resource: object/${payload.name}
exposes: [name]
cost: {}
timeout: 30s
adapter:
  kind: http
  method: DELETE
  url: https://storage.example/bucket/${payload.name}
  headers: {Authorization: "Bearer ${secret.STORAGE_KEY}"}
  body: none
secrets: [STORAGE_KEY]
# Verify with a probe: a store that ignores If-Match on DELETE, as MinIO does, destroys a newer object.
precondition: {header: If-Match, from: precondition.etag, required: true}
outcomes:
  - {when: response.status == 204, outcome: succeeded, means: completed}
  - {when: response.status == 429, outcome: no_effect, retry: true}
  # 404 is not listed: a proxy that repeats the request gets it after its first try deleted the object.
  # Remove 412 too if your store responds with it for a missing object, and is behind such a proxy.
  - {when: "response.status in [400, 401, 403, 412]", outcome: no_effect}
reconcile:
  query:
    method: HEAD
    url: https://storage.example/bucket/${payload.name}
    headers: {Authorization: "Bearer ${secret.STORAGE_KEY}"}
  # The query only informs the operator. A missing object may have been deleted by another client, and
  # an object with the same ETag may have been stored again.
  rules:
    - {when: response.status == 200 && response.headers.etag == precondition.etag, not_found: true}
  not_found_is_conclusive: false
