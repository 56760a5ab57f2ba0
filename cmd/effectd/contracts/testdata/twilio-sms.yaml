# What each response proves under ../twilio-sms.yaml.
# TestContractsClassifyDocumentedResponses checks these cases.

- status: 201
  body: '{"sid": "SM1", "status": "queued"}'
  proves: succeeded, accepted

- status: 400
  body: '{"code": 21211}'
  proves: no_effect

- status: 401
  body: '{"code": 20003}'
  proves: no_effect, retryable

- status: 429
  body: '{"code": 20429}'
  proves: no_effect, retryable

- status: 500
  proves: unknown
