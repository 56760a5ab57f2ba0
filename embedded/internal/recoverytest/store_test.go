package recoverytest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
)

// The log records which kind of store it is kept in. After a move from the embedded NATS server to
// an external one, it records the new kind as well (specification section 18).
func TestLogRecordsStoreKind(t *testing.T) {
	t.Parallel()
	// the ledger starts out on the embedded server
	x, first, _ := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	own := events.Store{Kind: events.StoreEmbedded, Replicas: 1, Sync: events.SyncAlways}
	other := events.Store{Kind: events.StoreExternal, Replicas: 1, Sync: events.SyncServer}
	var kept []events.Store
	for _, entry := range testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID())) {
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.LedgerOpened); ok && !d.Standby {
				kept = append(kept, d.Store)
			}
		}
	}
	if len(kept) < 3 || kept[0] != own || kept[1] != own || kept[len(kept)-1] != other {
		t.Errorf("the log records %+v", kept)
	}
	if got := first.Status().Store; got != other {
		t.Errorf("status reports %+v, want %+v", got, other)
	}
}
