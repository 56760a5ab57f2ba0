# Creates an object in an S3 bucket, and never replaces one. Replace the bucket and the region in both
# URLs and in "auth". The credentials need s3:PutObject and s3:GetObject.
#
# Sources:
# [writes] https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html
# [guide]  Amazon S3 User Guide (https://github.com/awsdocs/amazon-s3-userguide): UsingMetadata, RESTAuthentication
# [sdk]    github.com/aws/aws-sdk-go-v2/service/s3 v1.119.2: PutObjectInput.IfNoneMatch, and the error codes in types.Error
# [minio]  https://github.com/minio/minio at RELEASE.2025-01-20T14-49-07Z, cmd/object-handlers.go and handler-api.go
name: s3-put
version: 2
description: Store a new object in S3.
input:
  type: object
  required: [key, content]
  additionalProperties: false
  properties:
    key: {type: string, minLength: 1, maxLength: 250, not: {pattern: "(^|/)\\.{0,2}(/|$)"}, description: 'No part is empty, "." or "..".'}
    content: {type: string, minLength: 1, description: The text to store.} # A proxy may repeat an empty request.
  examples:
    - {key: reports/2026.txt, content: Revenue rose.}
resource: object/${payload.key}
# The content is encrypted outside the log, and "effectd payload shred" erases it. The key
# stays in the log permanently.
payload: protected
exposes: [key]
cost: {objects: "1"}
expires: 24h
keep_trying: true
timeout: 60s
# This allows about 128 sends a second if each takes 0.5 s.
# An outage can leave 68 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 64
adapter:
  kind: http
  method: PUT
  url: https://your-bucket.s3.us-east-1.amazonaws.com/${payload.key}
  auth: {kind: aws_sigv4, service: s3, region: us-east-1, access_key_id: S3_ACCESS_KEY_ID, secret_access_key: S3_SECRET_ACCESS_KEY}
  headers:
    Content-Type: text/plain; charset=utf-8
    If-None-Match: "*" # The write fails if the key exists. [writes]
    X-Amz-Meta-Effect: ${idempotency_key} # S3 stores this header as object metadata. [guide]
  encoding: raw
  body: payload.content # For binary data: base64.decode(payload.content)
secrets: [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY]
outcomes:
  - when: response.status == 200 && has(response.headers.etag) # [writes]
    outcome: succeeded
    means: completed
    result: '{"etag": response.headers.etag}' # A provider_ref would keep this digest of the content in the log.
  # A proxy can repeat a PUT, and a refusal of the repeat proves nothing. The next two rules therefore apply
  # only if the store responds directly. nginx replaces the Server header.
  #
  # The key already exists. [writes] [minio 1982]
  - when: >-
      response.status == 412 && response.headers.server in ["AmazonS3", "MinIO"] && !has(response.headers.via)
      && (response.text == "" || response.xml.Error.Code == "PreconditionFailed")
    outcome: no_effect
  # The credentials have expired, or the upload lost against another write and should be retried [sdk], or the
  # bucket is full [minio 1884], or the store throttled the request [minio maxClients].
  - when: >-
      response.status in [400, 409, 429] && response.xml.Error.Code in ["ExpiredToken", "TokenRefreshRequired",
      "ConditionalRequestConflict", "XMinioAdminBucketQuotaExceeded", "TooManyRequests"]
      && response.headers.server in ["AmazonS3", "MinIO"] && !has(response.headers.via)
    outcome: no_effect
    retry: true
    result: '{"code": response.xml.Error.Code}'
  # The store rejected the credentials [sdk] before it acted, and the step can be retried with valid ones.
  # [minio 1813-1869, 2066]
  - when: >-
      response.status in [400, 403] && response.xml.Error.Code in ["InvalidAccessKeyId", "InvalidSecurity",
      "InvalidToken", "SignatureDoesNotMatch", "RequestTimeTooSkewed"]
    outcome: no_effect
    retry: true
    result: '{"code": response.xml.Error.Code}'
  # These errors reject the permissions or the address [sdk], which the store checks before it writes
  # [minio 1813-1869, 2066]. Repeating a request cannot cause them.
  - when: >-
      response.status in [301, 307, 400, 403, 404] && response.xml.Error.Code in ["AccessDenied", "AllAccessDisabled",
      "AuthorizationHeaderMalformed", "NotSignedUp", "NoSuchBucket", "InvalidBucketName", "KeyTooLongError",
      "PermanentRedirect", "TemporaryRedirect", "EntityTooLarge"]
    outcome: no_effect
    result: '{"code": response.xml.Error.Code}'
reconcile:
  query:
    method: HEAD
    url: https://your-bucket.s3.us-east-1.amazonaws.com/${payload.key}
  rules:
    - when: response.status == 200 && response.headers["x-amz-meta-effect"] == idempotency_key # [guide]
      outcome: succeeded
      means: completed
      result: '{"etag": response.headers.etag}'
    - when: response.status in [200, 404] && response.headers[?"x-amz-meta-effect"].orValue("") != idempotency_key
      not_found: true
  # Not finding the object proves nothing, because it may have been created and then deleted or replaced.
  not_found_is_conclusive: false
  auto: true
