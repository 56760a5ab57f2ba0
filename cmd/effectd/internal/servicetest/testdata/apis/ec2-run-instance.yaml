# Sources: https://github.com/boto/botocore, botocore/data/ec2/2016-11-15/service-2.json, and
# https://docs.aws.amazon.com/ec2/latest/devguide/ec2-api-idempotency.html.
# Unconfirmed: the limit of 64 characters for ClientToken, the filter's name, and the XML elements.
name: ec2-run-instance
version: 1
input:
  type: object
  required: [image]
  additionalProperties: false
  properties:
    image: {type: string, minLength: 1}
  examples:
    - {image: ami-60a54009}
resource: image/${payload.image}
exposes: [image]
cost: {instances: "1"}
adapter:
  kind: http
  method: POST
  url: https://ec2.us-east-1.amazonaws.com/
  auth: {kind: aws_sigv4, service: ec2, region: us-east-1, access_key_id: KEY_ID, secret_access_key: KEY, session_token: TOKEN}
  encoding: form
  body: '{"Action": "RunInstances", "Version": "2016-11-15", "ImageId": payload.image, "MinCount": 1, "MaxCount": 1, "ClientToken": idempotency_key}'
secrets: [KEY_ID, KEY, TOKEN]
idempotency: {format: "${uuid4}"}
outcomes:
  - when: response.status == 200
    outcome: succeeded
    means: accepted
    provider_ref: response.xml.RunInstancesResponse.instancesSet.item.instanceId
reconcile:
  query:
    url: https://ec2.us-east-1.amazonaws.com/?Action=DescribeInstances&Version=2016-11-15&Filter.1.Name=client-token&Filter.1.Value.1=${idempotency_key}
  rules:
    - when: response.status == 200 && response.xml.DescribeInstancesResponse.reservationSet.item.instancesSet.item.clientToken == idempotency_key
      outcome: succeeded
      means: accepted
      provider_ref: response.xml.DescribeInstancesResponse.reservationSet.item.instancesSet.item.instanceId
