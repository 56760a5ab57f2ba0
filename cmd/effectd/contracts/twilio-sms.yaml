# Sends a text message through Twilio. Replace the From number, and the account SID in both URLs.
# Twilio's API does not support idempotency keys and cannot list messages by key, so if a response
# is lost, only an operator can settle the effect.
#
# Sources:
# [api]    https://github.com/twilio/twilio-oai at d50069b, spec/json/twilio_api_v2010.json
# [errors] https://www.twilio.com/docs/api/errors
# [fees]   https://support.twilio.com/hc/en-us/articles/223181728
name: twilio-sms
version: 2
description: Send a text message.
input:
  type: object
  required: [to, text]
  additionalProperties: false
  properties:
    to: {type: string, pattern: "^\\+[1-9][0-9]{1,14}$", description: A phone number in E.164 format.}
    text: {type: string, minLength: 1, maxLength: 1600}
  examples:
    - {to: "+15555550123", text: Your order has shipped.}
resource: phone/${payload.to}
# The text is encrypted outside the log, and "effectd payload shred" erases it. The number
# stays in the log permanently.
payload: protected
exposes: [to]
cost: {messages: "1"} # Twilio bills a long message as several segments. [api]
expires: 4h # A text message that is a day late does more harm than good.
keep_trying: true
timeout: 30s
# This is low, because only an operator can settle a lost response.
# An outage can leave 12 effects unknown before the rest are held, and one more for each test of the service.
concurrency: 8
adapter:
  kind: http
  method: POST
  url: https://api.twilio.com/2010-04-01/Accounts/AC00000000000000000000000000000000/Messages.json
  auth: {kind: basic, user: TWILIO_ACCOUNT_SID, password: TWILIO_AUTH_TOKEN} # [api]
  encoding: form
  body: '{"To": payload.to, "From": "+15555550100", "Body": payload.text}'
secrets: [TWILIO_ACCOUNT_SID, TWILIO_AUTH_TOKEN]
outcomes:
  # Twilio has created the message, but that does not prove that it was delivered. [api]
  - when: response.status == 201 && response.json.status in ["accepted", "scheduled", "queued", "sending", "sent", "delivered"]
    outcome: succeeded
    means: accepted
    provider_ref: response.json.sid
  # Twilio could not send or deliver the message. [api message_enum_status]
  - when: response.status == 201 && response.json.status in ["failed", "undelivered"]
    outcome: failed
    provider_ref: response.json.sid
  # A request that gets 429 was not processed and is safe to retry. [errors 20429, 21611, 63038]
  - when: >-
      response.status == 429
      && (!response.text.matches('"(code|name)"')
      || response.json.code in [20429, 21611, 63038])
    outcome: no_effect
    retry: true
  # Twilio rejected the credentials, and the step can be retried with valid ones. [errors]
  - when: response.status in [400, 401, 403] && response.json.code in [10001, 20003, 20005, 20008, 70051]
    outcome: no_effect
    retry: true
    result: '{"code": response.json.code}'
  # The recipient has opted out, or the number cannot receive text messages. [errors] This needs no attention.
  # Remove "expected" here and in the query's rule if somebody must act on each such message.
  - when: response.status == 400 && response.json.code in [21610, 21614, 21635]
    outcome: no_effect
    expected: true
    result: '{"code": response.json.code}'
  # Twilio could not complete the request, because it is invalid or not authorized. The codes reject the
  # account, the sender, the recipient or the text. [errors]
  - when: >-
      response.status in [400, 403, 404] && response.json.code in [400, 403, 404, 10002, 20001, 20403, 20404, 21211,
      21212, 21265, 21266, 21267, 21268, 21401, 21408, 21470, 21471, 21472, 21601, 21602, 21603, 21604, 21606, 21607,
      21608, 21611, 21612, 21616, 21617, 21618, 21619, 21657, 21659, 21660, 21661, 21662, 21663, 21701, 21703, 21704,
      21705]
    outcome: no_effect
    result: '{"code": response.json.code}'
reconcile:
  # The query fetches the delivery status of a message that Twilio has accepted. [api]
  query:
    url: https://api.twilio.com/2010-04-01/Accounts/AC00000000000000000000000000000000/Messages/${provider_ref}.json
  rules:
    - when: response.status == 200 && response.json.sid == provider_ref && response.json.status in ["delivered", "read"]
      outcome: succeeded
      means: completed
    # The recipient has opted out, or the phone is unreachable, blocked, unknown or a landline. [errors] The
    # message stays charged, as Twilio bills an undelivered one. [fees]
    - when: >-
        response.status == 200 && response.json.sid == provider_ref && response.json.status in ["failed", "undelivered"]
        && response.json.?error_code.orValue(null) in [21610, 30003, 30004, 30005, 30006]
      outcome: failed
      cost: {messages: "1"}
      expected: true
      result: '{"code": response.json.error_code}'
    # Twilio could not send or deliver the message, or it was canceled. [api message_enum_status]
    - when: response.status == 200 && response.json.sid == provider_ref && response.json.status in ["failed", "undelivered", "canceled"]
      outcome: failed
      result: '{"code": response.json.?error_code.orValue(null)}'
    - when: response.status == 200 && response.json.sid == provider_ref
      outcome: succeeded
      means: accepted
  auto_for: 72h
