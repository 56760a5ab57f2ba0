# Deletes an object from an S3 bucket, provided that it has not changed since the producer read it. Pass
# --precondition '{"etag": "\"…\""}'. Replace the bucket and the region in both URLs and in "auth". The
# credentials need s3:DeleteObject and s3:GetObject.
#
# Run "effectd operation probe" before you use this file with another store. MinIO 2025-01-20 ignores
# If-Match on DELETE, so it deletes the object even if it has changed.
#
# Sources:
# [deletes] https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-deletes.html
# [guide]   Amazon S3 User Guide (https://github.com/awsdocs/amazon-s3-userguide): RESTAuthentication
name: s3-delete
version: 1
description: Delete an object from S3.
input:
  type: object
  required: [key]
  additionalProperties: false
  properties:
    key: {type: string, minLength: 1, maxLength: 250, not: {pattern: "(^|/)\\.{0,2}(/|$)"}, description: 'No part is empty, "." or "..".'}
  examples:
    - {key: reports/2026.txt}
resource: object/${payload.key}
exposes: [key]
cost: {}
timeout: 60s
on_unreachable: wait
adapter:
  kind: http
  method: DELETE
  url: https://your-bucket.s3.us-east-1.amazonaws.com/${payload.key}
  auth: {kind: aws_sigv4, service: s3, region: us-east-1, access_key_id: S3_ACCESS_KEY_ID, secret_access_key: S3_SECRET_ACCESS_KEY}
  body: none
secrets: [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY]
precondition: {header: If-Match, from: precondition.etag, required: true} # [deletes]
outcomes:
  - {when: response.status == 204, outcome: succeeded, means: completed} # [deletes]
  # The ETag does not match. [deletes] A proxy that retries the request can get 412 or 404 after its first
  # attempt deleted the object, so this rule applies only if the response comes directly from the store.
  - when: response.status == 412 && response.headers.server in ["AmazonS3", "MinIO"]
    outcome: no_effect
  # The store reports these errors before it deletes anything, and repeating a request cannot cause them.
  - when: >-
      response.status in [400, 403, 404] && response.xml.Error.Code in ["AccessDenied", "InvalidAccessKeyId",
      "SignatureDoesNotMatch", "RequestTimeTooSkewed", "AuthorizationHeaderMalformed", "NoSuchBucket"]
    outcome: no_effect
    result: '{"code": response.xml.Error.Code}'
reconcile:
  query:
    method: HEAD
    url: https://your-bucket.s3.us-east-1.amazonaws.com/${payload.key}
  # A missing object proves nothing, because another client may have deleted it. An unchanged ETag
  # proves nothing either, because the same bytes may have been stored again. For a versioned bucket,
  # add "version_id" to the precondition. If that version is still current, nothing was deleted.
  rules:
    - when: >-
        response.status == 200 && precondition.?version_id.orValue("null") != "null"
        && response.headers["x-amz-version-id"] == precondition.version_id
      not_found: true
  # S3 refuses a request whose timestamp is more than 15 minutes old. [guide]
  not_found_is_conclusive: true
  settling_window: 20m
