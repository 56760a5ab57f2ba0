# Merges a pull request on GitHub, provided that its head has not changed since the producer read it.
# Pass the expected head with --precondition '{"sha": "…"}'.
#
# Sources:
# [merge]  https://docs.github.com/rest/pulls/pulls#merge-a-pull-request
# [errors] https://github.com/github/docs at 57528e22, troubleshooting-the-rest-api.md
# [client] https://github.com/google/go-github: pulls.go and git_commits.go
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
    # "rebase" is not offered, because it creates no commit whose message could include the idempotency key.
    method: {enum: [merge, squash], description: The default is merge.}
  examples:
    - {owner: octocat, repo: hello-world, number: 7}
resource: pull/${payload.owner}/${payload.repo}/${payload.number}
exposes: [owner, repo, number, method]
cost: {}
expires: 8h # The precondition protects the head, but the base branch moves on.
keep_trying: true
timeout: 30s
# GitHub asks for one request at a time.
# An outage can leave 5 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 1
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
  # A proxy can repeat a PUT, and a refusal of the repeat proves nothing. The next three rules therefore
  # accept a refusal only if no proxy has named itself in the Server or Via header. GitHub's errors have
  # no codes, so the rules list their messages.
  #
  # The request exceeded a primary or secondary rate limit. [errors "Rate limit errors"]
  - when: >-
      response.headers.?server.orValue("github.com") in ["github.com", "GitHub.com"] && !has(response.headers.via)
      && (response.status == 429 || response.status == 403 && (response.headers[?"x-ratelimit-remaining"].orValue("") == "0"
      || "retry-after" in response.headers || response.text.contains("secondary rate limit")))
      && (!response.text.contains('"message"') || response.json.message.matches("(?i)rate limit|too many
      requests|abuse"))
    outcome: no_effect
    retry: true
    retry_after: >-
      "retry-after" in response.headers ? dyn(duration(response.headers["retry-after"] + "s"))
      : response.headers[?"x-ratelimit-remaining"].orValue("") == "0" && "x-ratelimit-reset" in response.headers
      ? dyn(timestamp(int(response.headers["x-ratelimit-reset"]))) : dyn(duration("1m"))
  # GitHub rejected the token, and the step can be retried with a valid one. [errors]
  - when: >-
      response.headers.?server.orValue("github.com") in ["github.com", "GitHub.com"] && !has(response.headers.via)
      && response.status == 401 && response.json.message.matches("(?i)^(bad credentials|requires authentication)")
    outcome: no_effect
    retry: true
    result: '{"message": response.json.message}'
  # 405 means that the merge cannot be performed, and 409 that the head does not match. [merge] The
  # other statuses reject the request. [errors]
  - when: >-
      response.headers.?server.orValue("github.com") in ["github.com", "GitHub.com"] && !has(response.headers.via)
      && response.status in [400, 403, 404, 405, 409, 422] && !response.json.message.lowerAscii().contains("already")
      && ["^(head|base) (branch )?(was modified|(is )?out of date)", "not mergeable", "merge conflict", "still a draft",
      "required status check", "approving reviews? (is|are) required", "^waiting on code owner review",
      "requesting changes", "^repository rule violations found", "are not allowed on this repository",
      "not authorized to push", "^resource not accessible by", "^must have (admin rights|push access)",
      "^repository was archived", "^problems parsing json", "^invalid request", "^validation failed",
      "^(forbidden|not found|method not allowed)$"].exists(known, response.json.message.lowerAscii().matches(known))
    outcome: no_effect
    result: '{"message": response.json.message}'
reconcile:
  # Someone else may have merged the pull request, so the query fetches the merge commit and looks
  # for this effect's idempotency key in the commit message. [client]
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
  # The sources give no upper bound on how long GitHub can take to finish a merge.
  not_found_is_conclusive: false
  auto: true
