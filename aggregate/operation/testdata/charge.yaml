name: charge                     # one subject token: a-z 0-9 - _ (tenants, principals and units too), 64 characters at most
version: 1
description: Charge a card account.
input:                           # JSON Schema 2020-12 for the payload
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}}
resource: account/${payload.account}   # the actual target; ${…} is CEL, escaped for its position
exposes: [account, amount]       # payload fields that policy and approvers see; every field used in resource or url must be here
cost: {usd_cents: payload.amount}      # CEL, the upper bound per unit: integer, finite, not negative
expires: 10m                     # maximum lifetime of a binding
timeout: 2s                      # timeout of the send
concurrency: 32                  # maximum concurrent sends
payload: plain                   # or protected (14)
adapter:
  kind: http                     # http | nats | exec | file
  method: POST
  url: http://127.0.0.1:8099/charges   # the host is literal
  headers: {Content-Type: application/json, Authorization: "Bearer ${secret.CHARGE_TOKEN}"}
  body: payload                  # CEL that evaluates to JSON; default: payload
secrets: [CHARGE_TOKEN]          # in headers and body only, never in a URL; from environment or `secrets/NAME` in the configuration directory, read at send time, never stored
precondition: {header: If-Match, from: precondition.etag}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:                        # first match wins; no match is unknown
  - {when: "response.status in [200, 201]", outcome: succeeded, means: completed, provider_ref: response.json.id, cost: {usd_cents: response.json.amount}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 400, outcome: no_effect}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:8099/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200 && size(response.json.items) > 0, outcome: succeeded, provider_ref: "response.json.items[0].id"}
    - {when: response.status == 200, not_found: true}
  not_found_is_conclusive: false
  settling_window: 5s
  resubmit_same_key: false       # true needs idempotency as above, and may have resubmit_rules
  auto: false
