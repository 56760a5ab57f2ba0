package embedded

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
)

// droppedTimeout limits how long a health report waits for the projection's store.
//
// If the count takes longer, the last one is used. If that one was zero, a warning says that the
// node could not count, and the gauge is absent.
const droppedTimeout = 2 * time.Second

// countDropped returns the totals of the dropped steps that a user may see, or all of them if the
// caller is nil.
func (n *Node) countDropped(c *aggregate.Caller) monitor.DroppedCount {
	ctx, cancel := context.WithTimeout(context.Background(), droppedTimeout)
	defer cancel()
	// After an error, the totals are the last known ones. A store that has failed is a finding of its own.
	totals, err := n.store.projection.Dropped(ctx, c)
	return monitor.DroppedCount{Totals: totals, IsLate: errors.Is(err, context.DeadlineExceeded)}
}
