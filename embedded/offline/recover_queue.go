package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
)

// A denial is not in the log, so a complete log does not prove that a copy of the queue is current.
// A request in an older copy may have been denied since, and its producer may have acted on that.
// A recovery therefore keeps a request only if a copy that is as new as the log contains it. That
// copy is the backup's if the backup reaches the log's last entry, and otherwise the store's if the
// store does. Entries that only record a recovery do not count, and a request that was queued after
// the last entry is kept.

// queueEvidence is what a recovery has learned about the age of the queue.
type queueEvidence struct {
	// isStoreBehind is set if the store that contains the queue did not reach [logFacts.ServedSeq].
	isStoreBehind  bool
	deniedRequests int

	backupQueue backupstore.Queue
	// isLeftToRepair is set if the next leader will finish an interrupted repair of the queue.
	isLeftToRepair bool
}

// readStoreEnd returns the last entry that an embedded store is known to have had. The feed and
// the heads show it even if the log's own stream is damaged.
func readStoreEnd(ctx context.Context, js jetstream.JetStream, of events.LedgerID) (seq uint64) {
	if log, err := js.Stream(ctx, wire.LogStream); err == nil {
		seq = log.CachedInfo().State.LastSeq
	}
	published, _ := trust.ReadStreamMarks(ctx, js, of) // an unreadable stream proves nothing
	for _, m := range published {
		seq = max(seq, m.Seq)
	}
	return seq
}

// A requestID identifies a request in every copy of the queue.
type requestID struct {
	seq    uint64
	queued events.Instant
}

// prepareQueue decides where the queued requests come from. It must be called before a missing queue is
// created, because a running node then replaces the backup's copy.
func (rec *recovery) prepareQueue(ctx context.Context, js jetstream.JetStream, isLogIntact bool) error {
	state, err := intake.InspectQueue(ctx, js)
	if err != nil {
		return err
	}
	if isLogIntact && state.IsCopyComplete {
		rec.isLeftToRepair = true
		return nil
	}
	if hasQueueCopy(rec.backupDir) {
		rec.backupQueue, err = rec.readBackupQueue(ctx, rec.backupDir)
		return err
	}
	// If history is missing, the configured backup may belong to another copy of the ledger.
	d := rec.node.dir
	if !state.IsMissing || rec.acceptLoss || rec.historyMissing || rec.from == trust.MigrationSource || !hasQueueCopy(d.Config.Backup) {
		return nil
	}
	q, err := rec.readBackupQueue(ctx, d.Config.Backup)
	switch {
	case isLogIntact && errors.Is(err, backupstore.ErrUnreachable), errors.Is(err, errQueueUndecrypted):
		return err
	case err != nil:
		d.Options.Logger.Error("cannot restore the queued requests from the configured backup", "error", err)
	case q.End.LedgerID == d.Home.LedgerID():
		rec.backupQueue = q
	}
	return nil
}

// hasQueueCopy tells a backup from the directory of an export.
func hasQueueCopy(location string) bool {
	if location == "" {
		return false
	}
	return objectstore.IsURL(location) || site.PathExists(filepath.Join(location, backupstore.RequestsFile))
}

var errQueueUndecrypted = errors.New("cannot decrypt the backup's copy of the queue")

// readBackupQueue gives up the requests that it cannot decrypt only if the owner has accepted a loss.
func (rec *recovery) readBackupQueue(ctx context.Context, location string) (backupstore.Queue, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return backupstore.Queue{}, err
	}
	d := rec.node.dir
	q, err := backupstore.ReadQueue(ctx, store)
	if err != nil || q.End.LedgerID != d.Home.LedgerID() && q.End.Seq > 0 {
		return q, err
	}
	own, _ := keyring.Collect(d.Home, d.Options.NKeyFile) // a key that cannot be read decrypts nothing
	// The backup's writer may have had a newer key than this node.
	_, _ = site.KeySources{Options: d.Options, Ledger: own.LedgerID, Backup: location}.Find(ctx, func(ring *keyring.Keyring) bool { own.Add(ring); return false })
	key, _ := sealed.ParseKey(keyring.FormatPayloadKeys(own.NewestFirst(events.KeyOfPayloads)))
	n := q.Decrypt(key)
	if n == 0 {
		return q, nil
	}
	q.AsOf = 0 // a request that the copy seems to lack may be among those
	cause := fmt.Sprintf("%s in %s cannot be decrypted with %s", words.Count(n, "request", "requests"), location, d.Home.PayloadKeyFile())
	if !rec.acceptLoss {
		return q, fmt.Errorf("%w: %s; set EFFECTD_ROOT_KEY, or put the ledger's current key in that file; if the key is lost, pass --accept-loss", errQueueUndecrypted, cause)
	}
	d.Options.Notice("warning: " + cause + ", and will be missing from the queue, so producers must publish again; " +
		"if you have the ledger's current key, repeat the restore with it in a new directory")
	return q, nil
}

// recoverQueue restores the backup's requests that the stream has not had, and denies the requests
// that are only in outdated copies of the queue. It must be called after the log has been read. If
// keepsStream is set, the stream is known to be current or to have been checked.
func (rec *recovery) recoverQueue(ctx context.Context, js jetstream.JetStream, keepsStream bool) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("recover %s: %w", wire.RequestStream, err)
		}
	}()
	stream, err := js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return err
	}
	backedUp := rec.backupQueue.Requests
	isBackupCurrent := rec.backupQueue.End.LedgerID == rec.node.dir.Home.LedgerID() && rec.backupQueue.AsOf >= rec.ServedSeq
	inBackup := map[requestID]bool{}
	for _, m := range backedUp {
		inBackup[requestID{m.Seq, m.Time}] = true
	}
	isOutdated := func(m archive.Message, isCopyBehind bool) bool {
		if isBackupCurrent {
			isCopyBehind = !inBackup[requestID{m.Seq, m.Time}]
		}
		return isCopyBehind && m.Time <= rec.ServedAt // a later request was published to this copy
	}

	// An earlier recovery may have left requests that no leader has processed yet.
	file, inFile := site.RestoredRequestsFile(rec.node.dir.Home.Dir()), map[requestID]bool{}
	var restored, outdated, queued []archive.Message
	add := func(m archive.Message, isOutdated bool) {
		if isOutdated {
			outdated = append(outdated, m)
		} else {
			restored = append(restored, m)
		}
	}
	if _, err := archive.ReadMessages(file, func(m archive.Message) error {
		inFile[requestID{m.Seq, m.Time}] = true
		add(m, !keepsStream && isOutdated(m, rec.isStoreBehind))
		return nil
	}); err != nil {
		return err
	}
	if !keepsStream && (isBackupCurrent || rec.isStoreBehind) {
		if queued, err = intake.ReadQueue(ctx, js, 1); err != nil {
			return err
		}
		queued = slices.DeleteFunc(queued, func(m archive.Message) bool { return !isOutdated(m, rec.isStoreBehind) })
		outdated = append(outdated, queued...)
	}
	had, isNew := stream.CachedInfo(), slices.Contains(rec.recreated, wire.RequestStream)
	if isNew {
		if err := rec.restoreQueueShare(ctx, js, had.Config); err != nil {
			return err
		}
	}
	for _, m := range backedUp {
		at := m.Time.Time()
		if !inFile[requestID{m.Seq, m.Time}] && (isNew || at.After(had.Created) && at.After(had.State.LastTime) && m.Seq > had.State.LastSeq) {
			add(m, isOutdated(m, true))
		}
	}

	if err := intake.DenyOutdated(ctx, js, site.Now().Wall, outdated); err != nil {
		return err
	}
	rec.deniedRequests = len(outdated)
	if len(restored) > 0 {
		rec.recreated = slices.DeleteFunc(rec.recreated, func(s string) bool { return s == wire.RequestStream })
	}
	corrections := slices.DeleteFunc(outdated, func(m archive.Message) bool { return !intake.IsCorrection(m) })
	if err := saveRestoredRequests(file, append(corrections, restored...)); err != nil {
		return err
	}
	for _, m := range queued {
		// Erase the request if possible, because it may contain a protected payload.
		if stream.SecureDeleteMsg(ctx, m.Seq) != nil {
			if err := stream.DeleteMsg(ctx, m.Seq); err != nil {
				return err
			}
		}
	}
	return nil
}

func saveRestoredRequests(file string, requests []archive.Message) error {
	if len(requests) == 0 {
		return os.RemoveAll(file)
	}
	return archive.ReplaceMessages(file, requests)
}

// countRestoredRequests returns the number of restored requests that can be read. The leader
// reports a damaged file.
func countRestoredRequests(dir string) (n int) {
	_, _ = archive.ReadMessages(site.RestoredRequestsFile(dir), func(archive.Message) error { n++; return nil })
	return n
}
