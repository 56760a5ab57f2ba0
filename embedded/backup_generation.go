package embedded

import (
	"context"
	"time"
)

// generationWait limits how long the start of a node waits for a new generation of its backup. Its
// sends wait without a limit.
const generationWait = 5 * time.Second

// awaitBackupGeneration delays the node's announcement, and with it the end of confirm-place, until
// the backup shows the gap.
func (n *Node) awaitBackupGeneration(ctx context.Context) {
	written := make(chan struct{})
	n.spawn(ctx, func(ctx context.Context) { defer close(written); n.backup.startGeneration(ctx) })
	select {
	case <-written:
	case <-time.After(generationWait):
	}
}

// startGeneration updates a backup that ends before the log's confirmed gap. Until then, another copy
// of the ledger agrees with that backup, and can send the same steps. The backup may be nil.
func (b *backup) startGeneration(ctx context.Context) {
	if b == nil {
		return
	}
	gap := b.guard.store.ledger.State().Head().Gap
	if gap == nil || !gap.Confirmed {
		return
	}
	b.writing.Lock() // the backup is briefly empty while a generation is being replaced
	end := b.guard.backup.Load()
	b.writing.Unlock()
	if end.Seq > 0 && end.Time < gap.Since {
		b.updateAndReport(ctx)
	}
}
