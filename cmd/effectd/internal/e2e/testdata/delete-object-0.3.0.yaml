# A template for deleting a stored object, provided that it has not changed since the producer read
# it. The template is not based on a real service, so test its guarantees with "effectd operation
# probe". For Amazon S3, start from s3-delete.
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
# Verify this with a probe. A store that ignores If-Match on DELETE, as MinIO does, would destroy a newer object.
precondition: {header: If-Match, from: precondition.etag, required: true}
outcomes:
  - {when: response.status == 204, outcome: succeeded, means: completed}
  - {when: response.status == 429, outcome: no_effect, retry: true}
  # 404 is omitted because a proxy that retries the request would get a 404 after its first attempt deleted
  # the object. If your store is behind such a proxy and returns 412 for a missing object, remove 412 too.
  - {when: "response.status in [400, 401, 403, 412]", outcome: no_effect}
reconcile:
  query:
    method: HEAD
    url: https://storage.example/bucket/${payload.name}
    headers: {Authorization: "Bearer ${secret.STORAGE_KEY}"}
  # The query's result is only a hint for the operator. If the object is missing, another client may
  # have deleted it. If it has the same ETag, it may have been deleted and then stored again.
  rules:
    - {when: response.status == 200 && response.headers.etag == precondition.etag, not_found: true}
  not_found_is_conclusive: false
