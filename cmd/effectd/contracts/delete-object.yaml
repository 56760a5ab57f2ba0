# A template for deleting a stored object, provided that it has not changed since the producer read
# it. The template is not based on a real service, so test its guarantees with "effectd operation
# probe". For Amazon S3, start from s3-delete.
#
# Sources:
# [assumed] None. Confirm each rule with this mark in your service's documentation, or remove the rule.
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
expires: 24h # The precondition protects an object that changes in the meantime.
keep_trying: true
timeout: 30s
# This allows about 128 sends a second if each takes 0.5 s.
# An outage can leave 68 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 64
adapter:
  kind: http
  method: DELETE
  url: https://storage.example/bucket/${payload.name}
  headers: {Authorization: "Bearer ${secret.STORAGE_KEY}"}
  body: none
secrets: [STORAGE_KEY]
# Verify this with a probe. A store that ignores If-Match on DELETE, as MinIO does, would destroy a newer object.
precondition: {header: If-Match, from: precondition.etag, required: true}
# The error codes are examples, and are read from "error.code". List your service's codes instead, but only
# those that prove a refusal. A code that the service adds later then leaves the effect unknown.
# The tests of response.text accept an error that has no code, such as a gateway's page.
outcomes:
  - {when: response.status == 204, outcome: succeeded, means: completed}
  # A proxy can repeat a DELETE, and a refusal of the repeat proves nothing. The next two rules therefore
  # apply only if the store responds directly. Replace "your-store" with the Server header that it sends.
  #
  # The store throttles before it acts. [assumed]
  - when: >-
      response.status == 429 && response.headers.?server.orValue("your-store") == "your-store" &&
      !has(response.headers.via)
      && (!response.text.matches('"(code|name)"|<Code>')
      || response.json.error.code in ["rate_limit", "rate_limited", "rate_limit_exceeded"])
    outcome: no_effect
    retry: true
  # The ETag does not match. [assumed]
  - when: >-
      response.status == 412 && response.headers.?server.orValue("your-store") == "your-store" &&
      !has(response.headers.via)
      && (!response.text.matches('"(code|name)"|<Code>')
      || response.text.matches("precondition_failed|PreconditionFailed"))
    outcome: no_effect
  # The store checks the key before it acts. [assumed]
  - when: >-
      response.status == 401
      && (!response.text.matches('"(code|name)"|<Code>')
      || response.json.error.code in ["unauthorized", "invalid_api_key", "missing_api_key", "api_key_expired"])
    outcome: no_effect
    retry: true
  # The store validates a request before it acts. [assumed] 404 is omitted because any repeat would return it.
  - when: >-
      response.status in [400, 403]
      && (!response.text.matches('":|<Code>')
      || response.json.error.?code.orValue(null) in [null, "invalid_request", "forbidden", "access_denied"])
    outcome: no_effect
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
