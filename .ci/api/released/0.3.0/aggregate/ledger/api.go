package ledger

import (
	aggregate "github.com/effectd/effectd/aggregate"
	events "github.com/effectd/effectd/events"
)

type Outcome struct {
	aggregate.Decision
	State *aggregate.State
	At    events.Instant
}
