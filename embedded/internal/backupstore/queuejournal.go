package backupstore

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"os"
	"slices"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// The copy of a long queue is a journal, to which an update appends its change (invariant B12).

const (
	// removedSubject marks a line whose data lists the sequence numbers of requests that have left the queue.
	removedSubject = "removed"
	// shortQueueBytes is the size up to which a copy is simply rewritten.
	shortQueueBytes = 64 << 10
)

// A QueueChange is a change of the queue, with the restrictions on how it is stored.
type QueueChange struct {
	queuediff.Change
	MustErase bool // a removed request may have a protected payload
	// Key encrypts the requests, unless it is nil. It is also set if the queue cannot be read.
	Key *sealed.Key
}

// A QueueJournal is the state of a stored copy of the queue. The zero value stands for no copy.
type QueueJournal struct {
	Cursor       queuediff.Cursor
	removedBytes int // of the requests that are still stored
}

// A lineSource passes each line of a stored copy to a function.
type lineSource func(context.Context, func(archive.Message) error) error

// apply returns the lines that record a change, and whether they replace the stored ones or follow them.
func (j *QueueJournal) apply(ctx context.Context, c QueueChange, stored lineSource) (lines []archive.Message, replaces bool, err error) {
	if c.Added, err = encryptRequests(c.Key, c.Added); err != nil {
		return nil, false, err
	}
	j.Cursor, j.removedBytes = c.Next, j.removedBytes+c.RemovedBytes
	if c.IsWhole {
		j.removedBytes = 0
		return c.Added, true, nil
	}
	if len(c.Removed) == 0 {
		return c.Added, false, nil
	}
	lines = append([]archive.Message{{Subject: removedSubject, Data: events.CanonicalOf(c.Removed)}}, c.Added...)
	if !c.MustErase && c.QueuedBytes > max(shortQueueBytes, j.removedBytes) {
		return lines, false, nil
	}
	j.removedBytes = 0
	var old []archive.Message
	if err := stored(ctx, func(m archive.Message) error { old = append(old, m); return nil }); err != nil {
		return nil, false, err
	}
	lines, err = applyRemovals(append(old, lines...))
	return lines, true, err
}

// applyRemovals returns the requests that remain at the end of a journal.
func applyRemovals(lines []archive.Message) ([]archive.Message, error) {
	isRemoved := map[uint64]bool{}
	for _, m := range lines {
		if m.Subject != removedSubject {
			continue
		}
		var seqs []uint64
		if err := json.Unmarshal(m.Data, &seqs); err != nil {
			return nil, damaged(fmt.Errorf("read a list of removed requests: %w", err))
		}
		for _, seq := range seqs {
			isRemoved[seq] = true
		}
	}
	return slices.DeleteFunc(lines, func(m archive.Message) bool { return m.Subject == removedSubject || isRemoved[m.Seq] }), nil
}

// Save stores a change in a directory. After an error, the caller must begin again with a zero journal.
func (j *QueueJournal) Save(ctx context.Context, dir string, c QueueChange) error {
	d := directory(dir)
	lines, replaces, err := j.apply(ctx, c, d.Requests)
	if err != nil || c.IsEmpty() {
		return err
	}
	if replaces {
		return archive.ReplaceMessages(d.path(RequestsFile), lines)
	}
	info, err := os.Stat(d.path(RequestsFile))
	if err == nil {
		_, err = archive.AppendMessages(d.path(RequestsFile), info.Size(), lines)
	}
	return err
}
