package offline

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// readExpiry returns the time up to which the backup's payloads have expired, or 0. The backup's record
// can be newer than its log, but must not cover the effects that follow the restore.
func (rec *recovery) readExpiry(ctx context.Context, store backupstore.Store) (events.Instant, error) {
	head := rec.audit.State().Head()
	upTo, err := store.ExpiredUpTo(ctx, head.LedgerID)
	if errors.Is(err, objectstore.ErrUnavailable) && !errors.Is(err, objectstore.ErrRefused) {
		return 0, err
	}
	if err != nil { // a retry would not help, and the ledger must not be lost over this file
		rec.node.dir.Options.Logger.Warn("cannot read which payloads have expired; only payload_keep decides which are restored", "error", err)
		return 0, nil
	}
	return min(upTo, head.Time), nil
}

// passOnExpiry makes the restored ledger, and with it its own backups, continue the backup's record.
func (rec *recovery) passOnExpiry(ctx context.Context, js jetstream.JetStream, upTo events.Instant, replicas int) {
	if upTo == 0 {
		return
	}
	d := rec.node.dir
	recorded, err := sealed.ExpiredUpTo(ctx, js)
	if err == nil && recorded < upTo {
		err = sealed.New(js, site.SealedStoreConfig(d.StreamLimits(), replicas), nil, d.Options.Logger).RecordExpiry(ctx, upTo)
	}
	if err != nil {
		d.Options.Logger.Warn("cannot record which payloads have expired; a later restore may report them as missing", "error", err)
	}
}
