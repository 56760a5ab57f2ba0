package eventlog

import (
	"context"

	"github.com/effectd/effectd/events"
)

// Delivery is an entry returned by [Deliveries.Next].
type Delivery = events.Stored

// Deliveries is [Memory.Follow].
func (m *Memory) Deliveries(_ context.Context, name string, from uint64) (Deliveries, error) {
	return m.Follow(name, from), nil
}
