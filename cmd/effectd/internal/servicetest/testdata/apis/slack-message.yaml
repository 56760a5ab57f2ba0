# Source: https://github.com/slackapi/slack-api-specs, web-api/slack_web_openapi_v2.json.
# Unconfirmed: the token goes into Authorization (that document names a header "token"), and the limit
# of one message a second.
name: slack-message
version: 1
input:
  type: object
  required: [channel, text]
  additionalProperties: false
  properties:
    channel: {type: string, minLength: 1}
    text: {type: string, minLength: 1}
  examples:
    - {channel: C123, text: Deployed.}
resource: channel/${payload.channel}
payload: protected
exposes: [channel]
cost: {messages: "1"}
rate: 1/s
adapter:
  kind: http
  method: POST
  url: https://slack.com/api/chat.postMessage
  headers: {Authorization: "Bearer ${secret.SLACK_TOKEN}"}
secrets: [SLACK_TOKEN]
outcomes:
  - {when: response.json.ok == true, outcome: succeeded, provider_ref: response.json.ts}
  - when: response.json.ok == false && response.json.error in ["channel_not_found", "not_in_channel", "is_archived", "invalid_auth"]
    outcome: no_effect
