# Deletes an object from an S3 bucket, provided that it has not changed since the producer read it. Pass
# --precondition '{"etag": "\"…\""}'. Replace the bucket and the region in both URLs and in "auth". The
# credentials need s3:DeleteObject and s3:GetObject.
#
# Run "effectd operation probe" before you use this file with another store. MinIO 2025-01-20 ignores
# If-Match on DELETE, so it deletes the object even if it has changed.
#
# Sources:
# [deletes] https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-deletes.html
# [guide]   Amazon S3 User Guide (https://github.com/awsdocs/amazon-s3-userguide): DeleteMarker
# [sdk]     github.com/aws/aws-sdk-go-v2/service/s3 v1.119.2: DeleteObjectInput.IfMatch, and the error codes in types.Error
# [minio]   https://github.com/minio/minio at RELEASE.2025-01-20T14-49-07Z, cmd/object-handlers.go and handler-api.go
name: s3-delete
version: 2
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
expires: 24h # The precondition protects an object that changes in the meantime.
keep_trying: true
timeout: 60s
# This allows about 128 sends a second if each takes 0.5 s.
# An outage can leave 68 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 64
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
  # A proxy can repeat a DELETE, and a refusal of the repeat proves nothing. The next two rules therefore
  # apply only if the store responds directly. nginx replaces the Server header.
  #
  # The ETag does not match. [deletes] [sdk]
  - when: >-
      response.status == 412 && response.headers.server in ["AmazonS3", "MinIO"] && !has(response.headers.via)
      && (response.text == "" || response.xml.Error.Code == "PreconditionFailed")
    outcome: no_effect
  # The credentials have expired [sdk], or the store throttled the request [minio maxClients].
  - when: >-
      response.status in [400, 429] && response.xml.Error.Code in ["ExpiredToken", "TokenRefreshRequired", "TooManyRequests"]
      && response.headers.server in ["AmazonS3", "MinIO"] && !has(response.headers.via)
    outcome: no_effect
    retry: true
    result: '{"code": response.xml.Error.Code}'
  # The store rejected the credentials [sdk] before it acted, and the step can be retried with valid ones.
  # [minio 2537, 2626]
  - when: >-
      response.status in [400, 403] && response.xml.Error.Code in ["InvalidAccessKeyId", "InvalidSecurity",
      "InvalidToken", "SignatureDoesNotMatch", "RequestTimeTooSkewed"]
    outcome: no_effect
    retry: true
    result: '{"code": response.xml.Error.Code}'
  # These errors reject the permissions or the address [sdk], which the store checks before it deletes
  # [minio 2537, 2626]. Repeating a request cannot cause them.
  - when: >-
      response.status in [301, 307, 400, 403, 404] && response.xml.Error.Code in ["AccessDenied", "AllAccessDisabled",
      "AuthorizationHeaderMalformed", "NotSignedUp", "NoSuchBucket", "InvalidBucketName", "KeyTooLongError",
      "PermanentRedirect", "TemporaryRedirect"]
    outcome: no_effect
    result: '{"code": response.xml.Error.Code}'
reconcile:
  query:
    method: HEAD
    url: https://your-bucket.s3.us-east-1.amazonaws.com/${payload.key}
  # The query's result is only a hint for the operator. If the object is missing, another client may have
  # deleted it. If it has the same ETag, it may have been stored again. Even the same version proves nothing,
  # because removing the delete marker makes it current again, and leaves no trace. [guide DeleteMarker]
  rules:
    - {when: response.status == 200 && response.headers.etag == precondition.etag, not_found: true}
  not_found_is_conclusive: false
