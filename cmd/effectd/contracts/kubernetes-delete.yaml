# Deletes a pod, unless it was replaced after the producer read it. Pass --precondition '{"uid":
# "…"}', optionally with "resource_version". Replace the server address in both URLs. To delete
# another kind of object, also replace "api/v1" and "pods".
#
# Put the cluster's CA certificate in KUBE_CA. To use a client certificate, remove both Authorization
# headers and set tls: {ca: KUBE_CA, cert: KUBE_CERT, key: KUBE_KEY}.
#
# A proxy can repeat a DELETE, and a refusal of the repeat proves nothing. The API server sends neither
# a Server nor a Via header, so the rules accept a refusal only if both are absent.
#
# Sources:
# [types]   https://github.com/kubernetes/apimachinery, pkg/apis/meta/v1/types.go
# [server]  kube-apiserver --help, version 1.34
# [store]   k8s.io/apiserver v0.34.3, pkg/registry/generic/registry/store.go
# [rest]    The same module, pkg/registry/rest/delete.go
# [filters] The same module, pkg/endpoints/filters and pkg/server/filters
name: kubernetes-delete
version: 1
description: Delete a Kubernetes pod.
input:
  type: object
  required: [namespace, name]
  additionalProperties: false
  properties:
    namespace: {type: string, pattern: "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$", maxLength: 63}
    name: {type: string, pattern: "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", maxLength: 253}
  examples:
    - {namespace: default, name: web-0}
resource: pod/${payload.namespace}/${payload.name}
exposes: [namespace, name]
cost: {}
expires: 1h # The reason for deleting a pod does not last.
keep_trying: true
timeout: 70s
# This allows about 32 sends a second if each takes 0.5 s.
# An outage can leave 20 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 16
adapter:
  kind: http
  method: DELETE
  url: https://kubernetes.default.svc/api/v1/namespaces/${payload.namespace}/pods/${payload.name}
  headers: {Authorization: "Bearer ${secret.KUBE_TOKEN}"}
  tls: {ca: KUBE_CA}
  body: >-
    {"apiVersion": "v1", "kind": "DeleteOptions",
    "preconditions": {"uid": precondition.uid, ?"resourceVersion": precondition.?resource_version}}
secrets: [KUBE_TOKEN, KUBE_CA]
precondition: {from: precondition.uid, required: true} # DeleteOptions.preconditions [types]
outcomes:
  - when: response.status == 200 && response.json.kind == "Status" && response.json.status == "Success" # [types]
    outcome: succeeded
    means: completed
    provider_ref: precondition.uid
  # The object continues to exist until its grace period ends and its finalizers are removed. [types]
  - when: response.status in [200, 202] && response.json.metadata.uid == precondition.uid
    outcome: succeeded
    means: accepted
    provider_ref: precondition.uid
  # The server throttles a request before it reaches the store. [filters tooManyRequests]
  - when: >-
      response.status == 429 && !response.text.contains("admission webhook")
      && (!response.text.contains('"reason"') || response.json.reason == "TooManyRequests")
      && !has(response.headers.server) && !has(response.headers.via)
    outcome: no_effect
    retry: true
  # The server rejected the token, and the step can be retried with a valid one. [filters Unauthorized]
  - when: >-
      response.status == 401 && !has(response.headers.server) && !has(response.headers.via)
      && response.json.kind == "Status" && response.json.message == "Unauthorized"
    outcome: no_effect
    retry: true
    result: '{"reason": response.json.reason, "message": response.json.message}'
  # The server marks the pod [store 1175], and then checks the preconditions and runs admission again
  # [store 1207]. Only the message shows that an error came earlier: from authorization
  # [filters WithAuthorization], or from the first check of the preconditions [rest 86, 89].
  # NotFound is omitted because any repeated request would return it.
  - when: >-
      !has(response.headers.server) && !has(response.headers.via) && response.json.kind == "Status"
      && (response.status == 403 && response.json.message.matches('^[^ ]+ "[^"]*" is forbidden: User ".*" cannot delete resource ')
      || response.status == 409 && response.json.message.matches(
      '^Operation cannot be fulfilled on [^ ]+ "[^"]*": the (UID|ResourceVersion) in the precondition '))
    outcome: no_effect
    result: '{"reason": response.json.reason, "message": response.json.message}'
  # Admission can also refuse with 409, before the pod is marked. The query must not take that for the
  # conflict of the second check. [store 1207]
  - when: >-
      response.status == 409 && (response.text.contains("admission webhook")
      || !response.text.contains("Precondition failed: UID in precondition"))
    inconclusive: true
reconcile:
  query:
    url: https://kubernetes.default.svc/api/v1/namespaces/${payload.namespace}/pods/${payload.name}
    headers: {Authorization: "Bearer ${secret.KUBE_TOKEN}"}
  rules:
    # The pod is gone, and either the server accepted the deletion, or the request passed the first check
    # and then found that the pod had been replaced. [store 1207] If the response was lost, a missing pod
    # proves nothing, because another client may have deleted it.
    - when: >-
        (provider_ref != "" || sent_status == 409 && !has(precondition.resource_version)
        && !has(response.headers.server) && !has(response.headers.via))
        && (response.status == 200 && response.json.metadata.uid != precondition.uid
        || response.status == 404 && response.json.reason == "NotFound" && response.json.details.name == payload.name)
      outcome: succeeded
      means: completed
    # The deletion is in progress. A pod that was marked during the request, and that waits for neither a
    # grace period nor a finalizer, remains only if admission refused the second check. [store 1116, 1207]
    - when: >-
        response.status == 200 && (response.json.metadata.uid == provider_ref
        || response.json.metadata.uid == precondition.uid && sent_status >= 400
        && response.json.metadata.deletionGracePeriodSeconds == 0 && !has(response.json.metadata.finalizers)
        && timestamp(response.json.metadata.deletionTimestamp) > sent_at - duration("1s")
        && timestamp(response.json.metadata.deletionTimestamp) < sent_at + duration("70s"))
      outcome: succeeded
      means: accepted
      provider_ref: precondition.uid
    # A uid never changes, and a deletionTimestamp is never removed. [types]
    - when: response.status == 200 && response.json.metadata.uid == precondition.uid && !has(response.json.metadata.deletionTimestamp)
      not_found: true
  # By default the server abandons a request after one minute (--request-timeout). [server]
  not_found_is_conclusive: true
  settling_window: 5m
  auto: true
  auto_for: 24h
