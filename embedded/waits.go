package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// waits returns what holds each admitted effect of s. On a standby, it asks the leader once.
func (n *Node) waits(s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return n.held.Waits(context.Background(), s, now)
}
