package safeguard

import (
	"context"
)

// StartGeneration updates a backup that ends before the log's confirmed gap. Until then, another copy
// of the ledger agrees with that backup, and can send the same steps. The backup may be nil.
func (b *Backup) StartGeneration(ctx context.Context) {
	if b == nil {
		return
	}
	gap := b.guard.ledger.State().Head().Gap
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
