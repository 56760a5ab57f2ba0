# What each response proves under ../s3-delete.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 204
  proves: succeeded

- status: 403
  body: '<Error><Code>AccessDenied</Code></Error>'
  proves: no_effect

- status: 403
  body: '<Error><Code>InvalidAccessKeyId</Code></Error>'
  proves: no_effect, retryable

- status: 404
  body: '<Error><Code>NoSuchKey</Code></Error>'
  proves: unknown
  note: a proxy may have repeated a request that succeeded

- status: 412
  headers: {server: 'AmazonS3'}
  proves: no_effect
  note: the object has changed, and stays

- status: 412
  headers: {server: 'nginx'}
  proves: unknown
