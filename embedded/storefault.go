package embedded

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// A storeFault is a failure that keeps the node from recording sends, so that it sends nothing.
type storeFault struct {
	mu    sync.Mutex
	since events.Instant // zero while the store works
}

// checkStore describes the failure of the store, and returns when it was first seen. The description is empty if
// the store works.
func (n *Node) checkStore() (failure string, since events.Instant) {
	failure = n.capacity.claimsBlockedReason()
	if failure == "" && n.ledger.HasWriter() && n.ledger.Distrusted() == "" {
		for _, p := range n.monitor.Appends.Problems(n.store.projection.State().Seq()) {
			failure = p.Message
		}
	}
	f := &n.storeFault
	f.mu.Lock()
	defer f.mu.Unlock()
	if failure == "" {
		f.since = 0
	} else if f.since == 0 {
		f.since = n.ledger.Instant()
	}
	return failure, f.since
}

// isBlocked reports whether a fault keeps this node from sending any effect.
func (n *Node) isBlocked() bool {
	failure, _ := n.checkStore()
	_, trustsClock := n.ledger.Now()
	return failure != "" || !trustsClock || n.ledger.Distrusted() != "" || n.store.health.sinceLastResponse() > attentionTimeout ||
		n.awaitsBackupGeneration()
}
