# What each response proves under ../delete-object.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 204
  proves: succeeded

- status: 401
  proves: no_effect, retryable

- status: 404
  proves: unknown
  note: a proxy may have repeated a request that succeeded

- status: 409
  proves: unknown

- status: 412
  proves: no_effect
  note: the object has changed, and stays

- status: 412
  headers: {server: 'nginx'}
  proves: unknown
  note: if your store sends a Server header, enter its value in the file

- status: 503
  proves: unknown
