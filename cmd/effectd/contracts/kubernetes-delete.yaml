# Deletes a pod, unless it was replaced after the producer read it. Pass --precondition '{"uid":
# "…"}', optionally with "resource_version". Replace the server address in both URLs. To delete
# another kind of object, also replace "api/v1" and "pods".
#
# Call the API server directly, because a proxy that retries requests can get Conflict after its
# first attempt succeeded. Put the cluster's CA certificate in KUBE_CA. To use a client certificate,
# remove both Authorization headers and set tls: {ca: KUBE_CA, cert: KUBE_CERT, key: KUBE_KEY}.
#
# Sources:
# [types]  https://github.com/kubernetes/apimachinery, pkg/apis/meta/v1/types.go
# [server] kube-apiserver --help, version 1.34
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
timeout: 70s
on_unreachable: wait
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
  - {when: response.status == 429, outcome: no_effect, retry: true} # This status is always safe to retry. [types]
  # Conflict means that a precondition was not met. [types] NotFound is omitted because any repeated
  # request would return it. Add it if you are sure that requests do not pass through a proxy.
  - when: >-
      response.json.kind == "Status" && response.json.status == "Failure"
      && response.json.reason in ["Conflict", "Unauthorized", "Forbidden", "BadRequest", "Invalid"]
    outcome: no_effect
    result: '{"reason": response.json.reason, "message": response.json.?message.orValue("")}'
reconcile:
  query:
    url: https://kubernetes.default.svc/api/v1/namespaces/${payload.namespace}/pods/${payload.name}
    headers: {Authorization: "Bearer ${secret.KUBE_TOKEN}"}
  rules:
    # The deletion that the server accepted has finished. This rule requires a provider_ref: if
    # there is none, the response was lost, and another client may have deleted the object.
    - when: >-
        provider_ref != "" && (response.status == 200 && response.json.metadata.uid != provider_ref
        || response.status == 404 && response.json.reason == "NotFound" && response.json.details.name == payload.name)
      outcome: succeeded
      means: completed
    - when: response.status == 200 && response.json.metadata.uid == provider_ref
      outcome: succeeded
      means: accepted
    # A uid never changes, and a deletionTimestamp is never removed. [types]
    - when: response.status == 200 && response.json.metadata.uid == precondition.uid && !has(response.json.metadata.deletionTimestamp)
      not_found: true
  # By default the server abandons a request after one minute (--request-timeout). [server]
  not_found_is_conclusive: true
  settling_window: 5m
  auto: true
  auto_for: 24h
