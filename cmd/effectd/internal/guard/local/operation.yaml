# Written by effectd guard. To change it, raise its version and run effectd policy apply.
name: NAME
version: 2
description: DESCRIPTION
input:
  type: object
  additionalProperties: false
  required: [server, tool, arguments_sha256, directory, session]
  properties:
    server: {type: string}
    tool: {type: string}
    arguments: {type: string}
    arguments_sha256: {type: string}
    directory: {type: string}
    url: {type: string}
    roots: {type: array, items: {type: string}}
    session: {type: string}
payload: protected
# A guard needs arguments_sha256 and session to recognize a repeated call.
exposes: [server, tool, arguments_sha256, directory, url, roots, session]
resource: ${payload.server}/${payload.tool}
expires: 1h
timeout: 10m
concurrency: 1024
response_keep: 0s
adapter: {kind: nats, guarded: true}
# An error (status 1) and a missing result (status 5) prove nothing, so they have no rule.
outcomes:
  - {when: response.status == 0, outcome: succeeded}
  - {when: response.status == 2, outcome: no_effect}
  - {when: response.status == 3, outcome: failed}
  - {when: response.status == 4, outcome: succeeded, means: accepted}
