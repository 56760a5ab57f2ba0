# What each response proves under ../s3-put.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  headers: {etag: '"9b2c"'}
  proves: succeeded

- status: 403
  body: '<Error><Code>AccessDenied</Code></Error>'
  proves: no_effect

- status: 403
  body: '<Error><Code>InvalidAccessKeyId</Code></Error>'
  proves: no_effect, retryable

- status: 404
  body: '<Error><Code>NoSuchBucket</Code></Error>'
  proves: no_effect

- status: 412
  headers: {server: 'AmazonS3'}
  proves: no_effect
  note: the key exists

- status: 412
  headers: {server: 'nginx'}
  proves: unknown
  note: the proxy may have repeated a request that succeeded

- status: 503
  body: '<Error><Code>SlowDown</Code></Error>'
  proves: unknown
