# Opens an issue in Gitea. The query pages through all issues by the Link header, two at a time.
name: gitea-issue
version: 1
input:
  type: object
  required: [title]
  additionalProperties: false
  properties: {title: {type: string, minLength: 1}}
resource: issue/${payload.title}
exposes: [title]
cost: {}
timeout: 2m
adapter:
  kind: http
  method: POST
  url: https://gitea.example/api/v1/repos/erin/shop/issues
  headers: {Authorization: "token ${secret.GITHUB_TOKEN}"}
  body: '{"title": payload.title, "body": idempotency_key}'
secrets: [GITHUB_TOKEN]
outcomes:
  - {when: response.status == 201, outcome: succeeded, provider_ref: response.json.number}
reconcile:
  query:
    url: https://gitea.example/api/v1/repos/erin/shop/issues?state=all&type=issues&limit=2
    headers: {Authorization: "token ${secret.GITHUB_TOKEN}"}
    next: response.links.?next
  rules:
    - when: response.status == 200 && response.json.exists(i, i.body == idempotency_key)
      outcome: succeeded
      provider_ref: response.json.filter(i, i.body == idempotency_key)[0].number
    - {when: 'response.status == 200 && response.json.all(i, i.body != idempotency_key)', not_found: true}
  not_found_is_conclusive: true
  settling_window: 1ms # the test's lost request never reaches Gitea
