package offline

import (
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// This file fills the log of a new embedded store. No other process can write to that store, so the
// entries need not wait for each other's acknowledgements, as they must on an external server.

// createStoreLog creates the log's stream without a size limit, because only the end of the log shows
// which limit applies. [recovery.limitStoreLog] sets it.
func (rec *recovery) createStoreLog(ctx context.Context, js jetstream.JetStream) (err error) {
	const unlimited = 1 << 50
	config := newLogConfig(rec.node.dir.Home.LedgerID(), 0, rec.node.dir.Config)
	config.MaxBytes, config.Omitted = unlimited, rec.backup.lastVerified()
	rec.entries = rec.newPublisher(js)
	rec.log, err = eventlog.Create(ctx, js, config)
	return err
}

func (rec *recovery) newPublisher(js jetstream.JetStream) *bulkPublisher {
	if rec.dirs == nil {
		return &bulkPublisher{js: js}
	}
	return &bulkPublisher{js: js, storeDir: rec.dirs.next}
}

// checkOmittedEntries checks that the filled log records the archiving of the entries that it lacks.
// Another history may have replaced the backup since the archive was verified.
func (rec *recovery) checkOmittedEntries(ctx context.Context, js jetstream.JetStream) error {
	d := rec.node.dir
	_, err := eventlog.Attach(ctx, js, site.WithArchive(eventlog.Config{LedgerID: d.Home.LedgerID()}, d.Config))
	return err
}

// storeEntry stores an entry as [eventlog.Stream.Append] does, unless it is left to the archive. The
// caller must flush rec.entries before it reads the log.
func (rec *recovery) storeEntry(ctx context.Context, s events.Stored) error {
	if s.Seq < rec.log.First() {
		return nil
	}
	header := nats.Header{nats.MsgIdHdr: {string(s.Events[0].ID)}, nats.ExpectedLastSeqHdr: {strconv.FormatUint(s.Seq-1, 10)}}
	if err := rec.entries.publish(ctx, &nats.Msg{Subject: wire.LogSubject, Header: header, Data: s.Body}); err != nil {
		return err
	}
	segment, found := findArchived(&s)
	if !found {
		return nil
	}
	if err := rec.entries.flush(ctx); err != nil {
		return err
	}
	return rec.purgeArchived(ctx, rec.log, segment)
}

// storedEntrySize returns what an entry counts toward the size limit of the log's stream.
func storedEntrySize(seq uint64, body []byte) int64 {
	const headerBytes = 88 // with an event's ID, and without the digits of the expected sequence
	return storedSize(wire.LogSubject, body) + headerBytes + int64(len(strconv.FormatUint(seq-1, 10)))
}

// checkStoreLogFits returns an error if the stream exceeds limits.log_bytes. A migration keeps its stream's limit.
func (rec *recovery) checkStoreLogFits(ctx context.Context) error {
	status, err := rec.log.Status(ctx)
	if err != nil || rec.migrated != nil {
		return err
	}
	rec.noteLogSize(int64(status.Bytes))
	return rec.logRoom().check(int64(status.Bytes))
}

// noteLogSize records whether the ledger has room for new work only with the log_bytes in effectd.yaml.
func (rec *recovery) noteLogSize(bytes int64) {
	room, logged := rec.logRoom(), rec.audit.State().Head().Limits.LogBytes
	rec.needsRaisedLimit = logged > 0 && bytes+room.reserved > logged && room.limit() > logged
}

// limitStoreLog gives the stream its size limit, which is never below its contents, because the server
// would drop the oldest entries.
func (rec *recovery) limitStoreLog(ctx context.Context, js jetstream.JetStream) error {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	limit := max(int64(info.State.Bytes), int64(rec.node.dir.Config.Limits.LogBytes), rec.audit.State().Head().Limits.LogBytes)
	if rec.migrated != nil {
		limit = max(limit, rec.migrated.MaxBytes)
	}
	info.Config.MaxBytes = limit
	if err := site.DiscardResult(js.UpdateStream(ctx, info.Config)); err != nil {
		return fmt.Errorf("set the log's size limit: %w", err)
	}
	return nil
}
