package rehearsal

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// transferContract is the source of a contract whose preview shows an account balance. It is not
// included in [Contracts].
const transferContract = `name: transfer
version: 1
input: {type: object, properties: {from: {type: string}}}
resource: account/${payload.from}
exposes: [from]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/transfers"}
preview:
  query: {url: "http://127.0.0.1:8099/${resource}"}
  show: response.json
  guarantees: nothing
  checked_again: the balance, by the service
`

// Transfer returns an operation with a preview.
func Transfer() *operation.Contract { return Contract(transferContract) }

// TransferWorld returns a [World] that uses the given policy and has the [Transfer] operation
// registered.
func TransferWorld(policy string) *World {
	w := New()
	w.mustDo(aggregate.RegisterOperation{Contract: Transfer()})
	w.mustDo(aggregate.ChangePolicy{Text: policy})
	return w
}

// Reading returns the preview result that an endpoint would supply when decision d requests a
// preview.
func (w *World) Reading(d aggregate.Decision, shown string) aggregate.Reading {
	return aggregate.Reading{By: d.Preview.Digest, At: w.At, Shown: events.Raw(shown), SHA256: events.DigestBytes([]byte(shown))}
}
