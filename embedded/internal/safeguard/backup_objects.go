package safeguard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// An objectBackup writes a node's [Backup] to object storage. All nodes share that backup, so only
// the leader writes to it. It is the [backupstore.Source] of its writer.
type objectBackup struct {
	backupstore.PayloadStream
	backup   *Backup
	ledger   *leadership.Authority
	log      *eventlog.Stream
	problems *monitor.Problems
	writer   atomic.Pointer[backupstore.Writer] // nil until the first write as the leader
	// ledAtStop is set if the node was the leader when it began to stop. Such a node writes the last
	// update, because there may be no next leader.
	ledAtStop atomic.Bool
}

// IsShared reports whether all nodes share the backup, because it is in object storage.
func (b *Backup) IsShared() bool { return b.objects != nil }

// IsWriter reports whether this node writes to the backup.
func (b *Backup) IsWriter() bool { return !b.IsShared() || b.objects.isWriter() }

// BeginStop must be called before a stopping node hands over, so that a leader writes the last update.
func (b *Backup) BeginStop() {
	if b.IsShared() && b.objects.ledger.IsLeader() {
		b.objects.ledAtStop.Store(true)
	}
}

func (o *objectBackup) isWriter() bool { return o.ledger.IsLeader() || o.ledAtStop.Load() }

func (o *objectBackup) write(ctx context.Context) error {
	if !o.isWriter() {
		o.backup.keys.Update(ctx) // only reads which keys the leader has stored
		o.writer.Store(nil)       // its caches would be outdated when the node leads again
		o.backup.queue.report(nil)
		return nil
	}
	if reason := o.ledger.Distrusted(); reason != "" {
		return eventlog.Refusal(reason)
	}
	head := o.ledger.State().Head()
	if head.Gap != nil && !head.Gap.Confirmed {
		return errors.New("the generation of the log is not known until its gap has been confirmed")
	}
	if o.writer.Load() == nil {
		w, err := backupstore.NewWriter(o.backup.dir, head.LedgerID, o, o.backup.logger)
		if err != nil {
			return err
		}
		o.writer.Store(w)
	}
	o.backup.keys.Update(ctx) // a restore needs the keys of every entry in the backup
	w := o.writer.Load()
	err := w.Append(ctx, head.Generation())
	o.backup.queue.report(w.QueueError())
	return o.compareForeignEntry(ctx, err)
}

func (o *objectBackup) upkeep(ctx context.Context) error {
	w := o.writer.Load()
	if w == nil {
		o.reportUnrestorable(nil)
		o.reportUndeleted(nil)
		return nil
	}
	if !o.isWriter() || o.ledger.Distrusted() != "" {
		return nil
	}
	err := w.Upkeep(ctx)
	if err == nil && w.HasUnverifiedCopies() {
		notifyOnce(o.backup.upkeepNow)
	}
	o.reportUnrestorable(w.Unrestorable())
	o.reportUndeleted(w.Undeleted())
	return o.compareForeignEntry(ctx, err)
}

// compareForeignEntry returns a writer's error, or the conflict that it has revealed.
func (o *objectBackup) compareForeignEntry(ctx context.Context, err error) error {
	if foreign, ok := errors.AsType[*backupstore.ForeignEntryError](err); ok { // only the comparison decides whether the log is distrusted
		end := foreign.End
		o.backup.guard.foreign.Store(&marks.Mark{Kind: marks.Backup, Location: o.backup.dir, Seq: end.Seq, SHA256: end.SHA256, Time: end.Time})
		if _, distrust := o.backup.guard.check(ctx, false); errors.Is(distrust, eventlog.ErrUntrusted) {
			return distrust
		}
	}
	return err
}

func (o *objectBackup) reportUnrestorable(losses []string) {
	const check = "backup_incomplete"
	if len(losses) == 0 {
		o.problems.Clear(check)
		return
	}
	o.problems.Raise(monitor.Problem{Check: check, Message: fmt.Sprintf("new entries are backed up, but the ledger cannot be restored from %s: %s; "+
		"bring those objects back, and remove any lifecycle rule that expires or moves them", o.backup.dir, strings.Join(losses[:min(len(losses), 5)], "; "))})
}

func (o *objectBackup) reportUndeleted(refusal error) {
	const check = "backup_locked"
	if refusal == nil {
		o.problems.Clear(check)
		return
	}
	o.problems.Raise(monitor.Problem{Check: check, Warning: true, Message: fmt.Sprintf("the store refuses to delete replaced objects of the backup, "+
		"so they and any shredded payloads in them remain until its lock or policy allows that: %v", refusal)})
}

func (o *objectBackup) FirstUnarchived() uint64 { return o.log.First() }

// Last also anchors the last entry. Otherwise a crash could leave the backup ahead of the anchor,
// from which recover concludes that the anchor was rolled back.
func (o *objectBackup) Last(ctx context.Context) (uint64, error) {
	last, err := o.log.Last(ctx)
	if err != nil {
		return 0, err
	}
	s, err := eventlog.Seen(ctx, o.log, last)
	if err != nil {
		return 0, err
	}
	_ = o.backup.guard.store.Mark(context.WithoutCancel(ctx), s.Seq, s.SHA256) // an unwritable anchor is reported separately
	return last, nil
}

// Bodies avoids decoding the entries, unless they have been archived.
func (o *objectBackup) Bodies(ctx context.Context, from uint64) (bodies [][]byte, err error) {
	if from >= o.log.First() {
		return o.log.Bodies(ctx, from)
	}
	entries, err := o.log.Read(ctx, from, 0)
	if len(entries) == 0 {
		return nil, errors.Join(fmt.Errorf("cannot read entry %d", from), err)
	}
	for _, s := range entries {
		bodies = append(bodies, s.Body)
	}
	return bodies, nil
}

func (o *objectBackup) Digest(ctx context.Context, seq uint64) (events.Digest, error) {
	if last, err := o.log.Last(ctx); err != nil || last < seq {
		return "", err
	}
	s, err := eventlog.Seen(ctx, o.log, seq)
	return s.SHA256, err
}

func (o *objectBackup) Queue(ctx context.Context, since queuediff.Cursor) (backupstore.QueueChange, error) {
	return o.backup.readQueueChange(ctx, since)
}

func (o *objectBackup) Shredded(entry []byte) []string {
	return shreddedSubjects(o.backup.state, entry)
}

func (o *objectBackup) IsShredded(ctx context.Context, payload archive.Message, last uint64) (bool, error) {
	return o.backup.isShredded(ctx, payload, last)
}

func (o *objectBackup) PayloadKey() (*sealed.Key, error) { return o.backup.keys.LoadPayloadKey() }

// Needs judges at the present time, so that expired payloads also leave the backup of an idle ledger.
func (o *objectBackup) Needs(ctx context.Context, payloads []archive.Message, last uint64) (map[string]backupstore.Need, error) {
	state := o.ledger.State()
	at, isTrusted := o.ledger.Now()
	if !isTrusted {
		at = state.Head().Time
	}
	return o.backup.judge.needs(ctx, state, at, last, payloads)
}
