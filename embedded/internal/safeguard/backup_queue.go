package safeguard

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// A queueCopy is the state of the backup's copy of the queue.
type queueCopy struct {
	journal backupstore.QueueJournal // of a directory
	failure atomic.Pointer[error]    // why the backup has kept its previous copy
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
		wire.RequestStream + " can be read again, which does not hold up the backup of the log: " + (*err).Error()}}
}

func (b *Backup) readQueueChange(ctx context.Context, since queuediff.Cursor) (backupstore.QueueChange, error) {
	change, err := queuediff.Read(ctx, b.js, since)
	s := b.state()
	c := backupstore.QueueChange{Change: change}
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

// saveRequests updates the file of queued requests. If the queue cannot be read, the file keeps its requests.
func (b *Backup) saveRequests(ctx context.Context) error {
	file := filepath.Join(b.dir, backupstore.RequestsFile)
	if !b.requestStamp.matches(file) {
		b.queue.journal = backupstore.QueueJournal{}
	}
	change, err := b.readQueueChange(ctx, b.queue.journal.Cursor)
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
	if err != nil {
		return backupstore.KeepQueue(ctx, b.dir)
	}
	if err := b.queue.journal.Save(ctx, b.dir, change); err != nil {
		return err
	}
	b.requestStamp = newFileStamp(file)
	return nil
}
