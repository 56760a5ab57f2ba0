package safeguard

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// A queueCopy is the state of the backup's copy of the queue.
type queueCopy struct {
	journal backupstore.QueueJournal   // of a directory
	failure atomic.Pointer[error]      // why the backup has kept its previous copy
	key     atomic.Pointer[sealed.Key] // with which a directory's copy was last encrypted, or nil
}

// report records whether the queue could be read. A missing stream is reported separately.
func (q *queueCopy) report(err error) {
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		q.failure.Store(nil)
	} else {
		q.failure.Store(&err)
	}
}

// QueueProblems returns a warning if the queue could not be copied.
func (b *Backup) QueueProblems() []monitor.Problem {
	err := b.queue.failure.Load()
	if err == nil {
		return nil
	}
	return []monitor.Problem{{Check: "backup_queue", Warning: true, Message: "the backup keeps its previous copy of the request queue until the stream " +
		wire.RequestStream + " can be copied again, which does not hold up the backup of the log: " + (*err).Error()}}
}

// formatWithEncryptedQueue is the first log format whose nodes can all read an encrypted copy of the queue.
const formatWithEncryptedQueue = 9

// readFormatState returns a state that shows whether the log has reached [formatWithEncryptedQueue]. That
// of a starting standby may not.
func (b *Backup) readFormatState(ctx context.Context) (*aggregate.State, error) {
	s := b.state()
	if s.Format() >= formatWithEncryptedQueue {
		return s, nil
	}
	last, err := b.log.Last(ctx)
	if err != nil || last <= s.Seq() {
		return s, err
	}
	return b.judge.awaitState(ctx, last)
}

// readQueueChange returns the whole queue if the copy has to be encrypted from now on. Without a keyring,
// that is so only if an operation is protected, because nothing shows that the payload key is saved.
func (b *Backup) readQueueChange(ctx context.Context, since queuediff.Cursor) (c backupstore.QueueChange, _ error) {
	s, err := b.readFormatState(ctx)
	if err != nil {
		return c, err
	}
	var keyErr error
	isEncrypted := s.Format() >= formatWithEncryptedQueue && (b.keys.HasKeyring() || s.Protects(""))
	if isEncrypted {
		c.Key, keyErr = b.keys.LoadPayloadKey()
	}
	isEncrypted = isEncrypted && (keyErr == nil || s.Protects("")) // a ledger may be older than payload keys
	if since.IsEncrypted != isEncrypted {
		since = queuediff.Cursor{}
	}
	c.Change, err = queuediff.Read(ctx, b.js, since)
	if isEncrypted && keyErr != nil && len(c.Added) > 0 {
		return backupstore.QueueChange{}, fmt.Errorf("cannot encrypt its requests: %w", keyErr)
	}
	c.Next.IsEncrypted = isEncrypted
	for name := range c.RemovedOperations {
		if s.Operation(name, 0) == nil {
			name = "" // it may be a misspelling of any operation
		}
		c.MustErase = c.MustErase || s.Protects(name)
	}
	return c, err
}

// checkRequestFile makes the next update replace the file of queued requests if it is damaged.
func (b *Backup) checkRequestFile(ctx context.Context) error {
	_, err := archive.ReadMessages(filepath.Join(b.dir, backupstore.RequestsFile), func(archive.Message) error { return ctx.Err() })
	if !errors.Is(err, archive.ErrDamaged) {
		return err
	}
	b.writing.Lock()
	defer b.writing.Unlock()
	b.requestStamp = fileStamp{}
	return nil
}

// encryptOlderQueues encrypts the queues of a directory's older generations, once the current one's is.
func (b *Backup) encryptOlderQueues(ctx context.Context) error {
	key := b.queue.key.Load()
	if key == nil {
		return nil
	}
	older, err := b.listOlderGenerations()
	for _, dir := range older {
		if !b.encryptedOlder[dir] && err == nil {
			err = backupstore.EditQueue(ctx, dir, backupstore.EncryptRequests(key))
			b.encryptedOlder[dir] = err == nil
		}
	}
	return err
}

// saveRequests updates the file of queued requests. If the queue cannot be read, the file keeps its requests.
func (b *Backup) saveRequests(ctx context.Context) error {
	file := filepath.Join(b.dir, backupstore.RequestsFile)
	if !b.requestStamp.matches(file) {
		b.queue.journal = backupstore.QueueJournal{}
	}
	change, err := b.readQueueChange(ctx, b.queue.journal.Cursor)
	b.queue.key.Store(change.Key)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound) && !site.PathExists(file):
		return nil
	case err != nil && ctx.Err() != nil:
		return err
	case err == nil && !change.IsWhole && !b.requestStamp.matches(file): // it changed during the read
		return b.saveRequests(ctx)
	}
	b.queue.report(err)
	b.requestStamp = fileStamp{}
	if err != nil && change.Key != nil {
		return errors.Join(backupstore.KeepQueue(ctx, b.dir), backupstore.EditQueue(ctx, b.dir, backupstore.EncryptRequests(change.Key)))
	}
	if err != nil {
		return backupstore.KeepQueue(ctx, b.dir)
	}
	if err := b.queue.journal.Save(ctx, b.dir, change); err != nil {
		return err
	}
	b.requestStamp = newFileStamp(file)
	return nil
}
