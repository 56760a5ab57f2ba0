# What each response proves under ../kubernetes-delete.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 200
  body: '{"kind": "Pod", "metadata": {"uid": "u1"}}'
  proves: succeeded, accepted
  note: a grace period or a finalizer may remain

- status: 200
  body: '{"kind": "Status", "status": "Success"}'
  proves: succeeded

- status: 401
  body: '{"kind": "Status", "reason": "Unauthorized", "message": "Unauthorized"}'
  proves: no_effect, retryable

- status: 403
  body: '{"kind": "Status", "message": "pods \"a\" is forbidden: User \"erin\" cannot delete resource …"}'
  proves: no_effect

- status: 403
  body: '{"kind": "Status", "reason": "Forbidden", "message": "admission webhook \"b\" denied the request"}'
  proves: unknown

- status: 404
  body: '{"kind": "Status", "status": "Failure", "reason": "NotFound"}'
  proves: unknown

- status: 409
  body: '{"kind": "Status", "message": "Operation cannot be fulfilled on Pod \"a\": the UID in the precondition (u1) does not match …"}'
  proves: no_effect
  note: the first check failed

- status: 409
  body: '{"kind": "Status", "message": "Operation cannot be fulfilled on pods \"a\": … Precondition failed: UID in precondition …"}'
  proves: unknown
  note: the second check failed

- status: 409
  body: '{"kind": "Status", "message": "admission webhook \"b\" denied the request"}'
  proves: unknown
  note: the query can prove only that the pod is untouched

- status: 422
  body: '{"kind": "Status", "reason": "Invalid", "message": "pods \"a\" is forbidden: ValidatingAdmissionPolicy …"}'
  proves: unknown

- status: 429
  body: '{"kind": "Status", "message": "admission webhook \"b\" denied the request"}'
  proves: unknown

- status: 429
  proves: no_effect, retryable

- status: 429
  body: '{"kind": "Status", "reason": "TooManyRequests"}'
  proves: no_effect, retryable

- status: 504
  body: '{"kind": "Status", "status": "Failure", "reason": "Timeout"}'
  proves: unknown
