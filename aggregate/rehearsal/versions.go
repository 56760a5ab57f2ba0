package rehearsal

import (
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// RegisterBeside registers a version as log format 8 does in any format: it keeps the 16 versions before it open, and
// accepts the earlier effects that lack its business key.
func (w *World) RegisterBeside(c *operation.Contract) aggregate.RegisterOperation {
	if w.State.Format() < 9 || c.Version == 1 {
		return aggregate.RegisterOperation{Contract: c}
	}
	text := strings.Replace(c.Text, "\nunique: {", fmt.Sprintf("\nunique: {since: %d, ", c.Version), 1) + "\nalso_accept:\n"
	for v := max(c.Version-16, 1); v < c.Version; v++ {
		text += fmt.Sprintf("  - %d\n", v)
	}
	return aggregate.RegisterOperation{Contract: Contract(text)}
}

// Price is the source of an operation whose request has 1998 cents for the amount 19.99 in log format 1. Its cost is
// rounded up to the next 100 cents, and so is the same in every format.
const Price = `name: price
version: 1
input: {type: object, required: [amount], additionalProperties: false, properties: {amount: {type: number}}}
resource: prices
exposes: [amount]
cost: {usd_cents: "(int(payload.amount) + 1) * 100"}
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/prices/${int(double(payload.amount) * 100.0)}"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`

// NewInFormat1 returns a world in log format 1 that has registered the given contract too.
func NewInFormat1(text string) *World {
	w, c := Recorded("format1/start"), Contract(text)
	w.Tick(time.Second)
	head := w.State.Head()
	registered := events.Event{V: events.Format, ID: events.EventID(w.newULID(1).String()), Time: w.At, Type: events.TypeOperationRegistered,
		Tenant: events.SystemTenant, Actor: events.SystemActor, Operation: c.Name, Data: events.OperationRegistered{Version: c.Version, Digest: c.Digest, Contract: c.Text}}
	return Resume(append(w.Entries, events.Seal(events.Entry{V: 1, LedgerID: LedgerID, Seq: head.Seq + 1, Prev: head.SHA256, Time: w.At,
		Writer: head.Writer().Incarnation, Events: []events.Event{registered}})))
}
