# What each response proves under ../github-merge.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"merged": true, "sha": "6dcb09b"}'
  proves: succeeded

- status: 401
  body: '{"message": "Bad credentials"}'
  proves: no_effect, retryable

- status: 403
  headers: {x-ratelimit-remaining: '0'}
  proves: no_effect, retryable
  note: later merges wait for x-ratelimit-reset, at most 10 minutes

- status: 403
  headers: {retry-after: '30'}
  proves: no_effect, retryable
  note: later merges wait that long

- status: 404
  body: '{"message": "Not Found"}'
  proves: no_effect

- status: 405
  body: '{"message": "Pull Request is not mergeable"}'
  proves: no_effect

- status: 405
  body: '{"message": "Merge already in progress"}'
  proves: unknown

- status: 405
  body: '{"message": "At least 1 approving review is required by reviewers with write access."}'
  proves: no_effect

- status: 409
  body: '{"message": "Head branch was modified. Review and try the merge again."}'
  proves: no_effect

- status: 502
  proves: unknown
