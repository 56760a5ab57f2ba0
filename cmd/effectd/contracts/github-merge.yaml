# Merges a pull request on GitHub, if its head has not changed since the producer read it:
# --precondition '{"sha": "…"}'.
#
# Sources:
# [merge]  https://docs.github.com/rest/pulls/pulls#merge-a-pull-request
# [client] https://github.com/google/go-github: pulls.go, git_commits.go, and github.go for rate limits
name: github-merge
version: 1
description: Merge a pull request on GitHub.
input:
  type: object
  required: [owner, repo, number]
  additionalProperties: false
  properties:
    owner: {type: string, pattern: "^[A-Za-z0-9][A-Za-z0-9_-]*$", maxLength: 100}
    repo: {type: string, pattern: "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$", maxLength: 100}
    number: {type: integer, minimum: 1}
    # A rebase creates no commit whose message could carry the key.
    method: {enum: [merge, squash], description: The default is merge.}
  examples:
    - {owner: octocat, repo: hello-world, number: 7}
resource: pull/${payload.owner}/${payload.repo}/${payload.number}
exposes: [owner, repo, number, method]
cost: {}
timeout: 30s
on_unreachable: wait
adapter:
  kind: http
  method: PUT
  url: https://api.github.com/repos/${payload.owner}/${payload.repo}/pulls/${payload.number}/merge
  headers: {Authorization: "Bearer ${secret.GITHUB_TOKEN}", Accept: application/vnd.github+json, X-GitHub-Api-Version: "2022-11-28"}
  # GitHub appends commit_message to the message of the merge commit. [merge]
  body: '{"sha": precondition.sha, "merge_method": payload.?method.orValue("merge"), "commit_message": "Effect: " + idempotency_key}'
secrets: [GITHUB_TOKEN]
precondition: {from: precondition.sha, required: true} # The head must match sha. [merge]
outcomes:
  - when: response.status == 200 && response.json.merged == true # [merge]
    outcome: succeeded
    means: completed
    provider_ref: response.json.sha
  # A primary or secondary rate limit. [client]
  - when: >-
      response.status == 429
      || response.status == 403 && (response.headers[?"x-ratelimit-remaining"].orValue("") == "0" || "retry-after" in response.headers)
    outcome: no_effect
    retry: true
  # 409: the head does not match. 405: the merge cannot be performed. [merge] If you put a proxy that
  # repeats PUT requests in front of your own server, remove 405: a second merge also gets it.
  - when: response.status in [401, 403, 404, 405, 409, 422] && !response.json.message.lowerAscii().contains("already")
    outcome: no_effect
    result: '{"message": response.json.message}'
reconcile:
  # Somebody else may have merged the pull request, so the query follows it to its merge commit, and
  # looks for this effect's key there. [client]
  query:
    url: https://api.github.com/repos/${payload.owner}/${payload.repo}/pulls/${payload.number}
    headers: {Authorization: "Bearer ${secret.GITHUB_TOKEN}", Accept: application/vnd.github+json, X-GitHub-Api-Version: "2022-11-28"}
    next: >-
      response.json.?merged.orValue(false)
      ? "https://api.github.com/repos/" + payload.owner + "/" + payload.repo + "/git/commits/" + response.json.merge_commit_sha
      : null
  rules:
    - when: response.status == 200 && response.json.message.contains(idempotency_key)
      outcome: succeeded
      means: completed
      provider_ref: response.json.sha
    - when: response.status == 200 && response.json.merged == false
      not_found: true
  # The sources do not limit how long GitHub can work on a merge.
  not_found_is_conclusive: false
  auto: true
