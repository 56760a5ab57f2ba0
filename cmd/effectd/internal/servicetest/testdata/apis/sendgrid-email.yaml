# Source: https://github.com/twilio/sendgrid-oai, spec/json/tsg_mail_v3.json. It declares no key.
name: sendgrid-email
version: 1
input:
  type: object
  required: [to, subject, text]
  additionalProperties: false
  properties:
    to: {type: string, format: email}
    subject: {type: string, minLength: 1}
    text: {type: string, minLength: 1}
  examples:
    - {to: erin@example.com, subject: Hello, text: It has shipped.}
resource: mailbox/${payload.to}
payload: protected
exposes: [to]
cost: {emails: "1"}
adapter:
  kind: http
  method: POST
  url: https://api.sendgrid.com/v3/mail/send
  headers: {Authorization: "Bearer ${secret.SENDGRID_KEY}"}
  body: >-
    {"personalizations": [{"to": [{"email": payload.to}]}], "from": {"email": "shop@example.com"},
    "subject": payload.subject, "content": [{"type": "text/plain", "value": payload.text}]}
secrets: [SENDGRID_KEY]
outcomes:
  - {when: response.status == 202, outcome: succeeded, means: accepted}
