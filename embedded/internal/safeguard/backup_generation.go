package safeguard

import (
	"context"
)

// StartGeneration updates a backup that ends before the log's confirmed gap. Until then, another copy
// of the ledger agrees with that backup, and can send the same steps. The backup may be nil.
func (b *Backup) StartGeneration(ctx context.Context) {
	if b == nil || !b.hasConfirmedGap() {
		return
	}
	b.writing.Lock() // the backup is briefly empty while a generation is being replaced
	isDue := b.endsBeforeGap()
	b.writing.Unlock()
	if isDue {
		b.updateAndReport(ctx)
	}
}

// IsStartingGeneration reports whether the running update is one for which [Backup.StartGeneration]
// waits. The backup may be nil.
func (b *Backup) IsStartingGeneration() bool { return b != nil && b.isStartingGeneration.Load() }

func (b *Backup) hasConfirmedGap() bool {
	gap := b.state().Head().Gap
	return gap != nil && gap.Confirmed
}

// endsBeforeGap reports whether the backup ends before the log's confirmed gap. The caller must hold
// b.writing.
func (b *Backup) endsBeforeGap() bool {
	gap, end := b.state().Head().Gap, b.guard.backup.Load()
	return gap != nil && gap.Confirmed && end.Seq > 0 && end.Time < gap.Since
}
