package rehearsal

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// letterContract is the source of a contract with a protected payload. It is not included in
// [Contracts].
const letterContract = `name: letter
version: 1
input:
  type: object
  required: [to, text]
  additionalProperties: false
  properties: {to: {type: string}, text: {type: string}, pages: {type: integer}}
resource: box/${payload.to}
exposes: [to]
cost: {usd_cents: "has(payload.pages) ? payload.pages : 1"}
payload: protected
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/letters"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`

// Letter returns an operation with protected payloads.
func Letter() *operation.Contract { return Contract(letterContract) }

// LetterWorld returns a world in which [Letter] is registered and allowed.
func LetterWorld() *World {
	w := New()
	w.Do(aggregate.RegisterOperation{Contract: Letter()})
	w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	return w
}

// Sealing returns the digests that an endpoint would compute for a request's payload.
func Sealing(r *wire.PrepareRequest) aggregate.Sealing {
	sha := events.DigestBytes(append([]byte("salt"), r.Payload...))
	return aggregate.Sealing{PayloadSHA256: sha, RequestSHA256: r.DigestWith(sha)}
}
