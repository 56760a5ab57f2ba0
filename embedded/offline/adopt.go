package offline

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// Adopt makes a stopped node trust a log that has been restored on an external server. This is
// necessary because a restored log has a new store fingerprint.
//
// The log must contain an unchanged copy of every entry that a mark or the node's projection
// records. If it does not, Adopt fails without changing the log. See also [ErrConflictRecorded].
//
// Each of the ledger's nodes must adopt the log. The first node to do so recreates any streams that
// were not restored, and the last one records the recovery. No node writes before then.
//
// With acceptLoss, the log may be missing entries that the ledger has seen. Nothing is then written
// until the owner confirms the loss, and all open effects become unknown.
func Adopt(ctx context.Context, opts site.Options, acceptLoss bool) (r Recovered, err error) {
	return adopt(ctx, RecoverOptions{Options: opts, From: "restored stream", AcceptLoss: acceptLoss})
}

// adopt makes a stopped node trust the log on an external server. If o.Entries is not nil, adopt
// first writes those entries to the server.
func adopt(ctx context.Context, o RecoverOptions) (r Recovered, err error) {
	n, err := requestOffline(ctx, o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	f, _, err := n.newRecovery(ctx, o.From, o.AcceptLoss)
	if err != nil {
		return r, err
	}
	f.begin(ctx, o.Beside, o.backup)
	if err = n.dial(ctx); err != nil {
		return r, err
	}
	js := n.connections.JS
	isLive, err := f.readServerMarks(ctx, js)
	if err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	defer func() {
		err = f.explainServerStorage(err)
		if err != nil && !errors.Is(err, ErrPartlyRestored) {
			err = f.recordServerConflicts(ctx, js, err)
		}
	}()
	// A running leader has the whole log, so this node's lost anchor could not prove anything more.
	if f.anchorErr != nil && !o.AcceptLoss && !isLive {
		return r, incompleteError{f.anchorErr}
	}
	if o.Entries != nil {
		entriesFrom := func(seq uint64) entrySource { return f.extendSourceWithArchive(o.backup.skipTo(seq, o.Entries)) }
		err = f.auditCopy(ctx, entriesFrom(o.backup.firstNeeded()))
		if errors.Is(err, ErrIncomplete) && !errors.Is(err, ErrOutdatedAnchor) && f.anchor.Seq > 0 {
			if conflicts, store := f.compareServerLog(ctx, js); store != "" && len(conflicts) == 0 {
				return r, ErrAlreadyRestored
			}
		}
		if err == nil && isLive {
			return r, ErrLeaderRunning
		}
		if err == nil {
			err = f.checkNoOlderNodes(ctx)
		}
		if err == nil {
			err = f.checkCopyFits(ctx, js)
		}
		if err == nil {
			err = f.upload(ctx, js, entriesFrom, f.Last)
		}
		if err != nil {
			return r, fmt.Errorf("recover from %s: %w", f.from, err)
		}
		defer func() { err = markPartlyRestored(err) }()
	}
	replicas := n.connections.Replicas(n.dir.Config)
	if f.log, err = eventlog.Attach(ctx, js, site.WithArchive(eventlog.Config{LedgerID: n.dir.Home.LedgerID(), Replicas: replicas}, n.dir.Config)); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	if err := f.checkServerLog(ctx, js, isLive); err != nil {
		return r, fmt.Errorf("recover from the %s: %w", f.from, err)
	}
	if err := f.readOtherSide(ctx); err != nil {
		return r, err
	}
	f.fetchPayloadKey(ctx)
	end, awaited, err := f.restoreOnServer(ctx, js, replicas, isLive)
	if err != nil {
		return r, err
	}
	f.adoptInterruptedLoss()
	if len(awaited) == 0 {
		f.finishDerived(ctx, end)
	}
	if err := f.requireLossConfirmation(end); err != nil {
		return r, err
	}
	if err := trust.PublishRestoration(ctx, n.dir.Home, js); err != nil {
		return r, err
	}
	if err := n.finishRecovery(ctx, end); err != nil {
		return r, err
	}
	f.installDerived()
	if o.Entries != nil {
		if err := n.dir.Home.NoteElsewhere(); err != nil {
			return r, err
		}
	}
	// The remedy of a node that is still running may have changed. A lost signal only delays that.
	marks.Peers{Conn: n.connections.Ledger, Ledger: end.LedgerID}.Send(marks.CompareNow)
	r = f.result(end)
	if gap := f.audit.State().Head().Gap; len(awaited) > 0 {
		r.Awaits = strings.Join(awaited, ", ")
	} else if gap != nil && !gap.Confirmed {
		r.Unconfirmed = true
	}
	if err := f.addVerdict(ctx, &r); err != nil {
		return r, err
	}
	return r, n.dir.Home.LeaveStore(home.Moved{LedgerID: n.dir.Home.LedgerID(), To: o.NATSURL, At: site.Now().Wall, Seq: end.Seq, SHA256: end.SHA256})
}

// restoreOnServer does this node's part in restoring a log that it has checked. The last node to do
// its part records the recovery. It returns the mark for this node's anchor, and the nodes whose
// part is still missing.
func (rec *recovery) restoreOnServer(ctx context.Context, js jetstream.JetStream, replicas int, isLive bool) (end anchor.Mark, awaited []string, err error) {
	status, err := rec.log.Status(ctx)
	if err != nil {
		return end, nil, err
	}
	notes, err := marks.ReadNotes(ctx, js)
	if err != nil {
		return end, nil, fmt.Errorf("recover: %w", err)
	}
	rec.noteLogSize(int64(status.Bytes))
	head, store := rec.audit.State().Head(), status.Fingerprint(rec.node.dir.Home.LedgerID())
	isBegun := notes.Restore != nil && notes.Restore.Store == store
	if head.Fingerprint == store && !isBegun && (isLive || !rec.isDisputed()) && (!rec.acceptLoss || rec.hasRecordedLoss(isLive)) {
		rec.historyMissing = false  // the log needs nothing, and only this node's files change
		if len(rec.otherKeys) > 0 { // recording them would switch an old log
			err = rec.checkNoOlderNodes(ctx)
		}
		if err == nil {
			err = rec.createAuxStreams(ctx, js, replicas, true)
		}
		if err == nil {
			err = rec.restorePayloads(ctx, js, isLive)
		}
		if err == nil && !rec.isLeftToRepair {
			err = rec.recoverQueue(ctx, js, true)
		}
		if err == nil {
			end, err = rec.recordRecovery(ctx)
		}
		return end, nil, err
	}
	if isLive {
		return end, nil, ErrLeaderRunning
	}
	if err := rec.checkNoOlderNodes(ctx); err != nil {
		return end, nil, fmt.Errorf("recover: %w", err)
	}
	if !isBegun || notes.Restore.Anchored() < max(head.Archived.Last, rec.archivedAhead()) {
		if err := rec.checkAnchorIsCurrent(); err != nil {
			return end, nil, fmt.Errorf("recover from the %s: %w", rec.from, err)
		}
	}
	restore, err := rec.noteRestore(ctx, js, rec.log, rec.contribute)
	if err == nil { // a node can join as soon as the recovery is recorded
		err = trust.PublishRestoration(ctx, rec.node.dir.Home, js)
	}
	if err == nil {
		err = rec.deleteStaleStreams(ctx, js)
	}
	if err == nil && rec.backupDir != "" {
		err = rec.markStreamsFromInterruptedRestore(ctx, js)
	}
	if err != nil {
		return end, nil, fmt.Errorf("recover: %w", err)
	}
	if err := rec.createAuxStreams(ctx, js, replicas, false); err != nil {
		return end, nil, err
	}
	if err := rec.restorePayloads(ctx, js, false); err != nil {
		return end, nil, err
	}
	rec.isStoreBehind = restore.Refilled
	if err := rec.recoverQueue(ctx, js, false); err != nil {
		return end, nil, err
	}
	if restore.Refilled { // the other nodes may not have the backup that shows which requests to keep
		if _, err := rec.noteRestore(ctx, js, rec.log, func(r *marks.Restore) { r.Refilled = false }); err != nil {
			return end, nil, fmt.Errorf("recover: %w", err)
		}
	}
	awaited = rec.conclude(restore)
	if len(awaited) > 0 {
		// The anchor keeps its position, because it proves nothing about later entries.
		rec.historyMissing, end = false, rec.node.anchor.Load()
		end.Fingerprint = store
		return end, awaited, marks.EditNotes(ctx, js, func(n *marks.Notes) { n.Disputed = nil })
	}
	rec.from = restore.From
	if end, err = rec.recordRecovery(ctx); err != nil {
		return end, nil, err
	}
	return end, nil, marks.EditNotes(ctx, js, func(n *marks.Notes) { n.Disputed, n.Restore = nil, nil })
}

// checkNoOlderNodes fails if recording the recovery would switch the log's format while an older node runs.
func (rec *recovery) checkNoOlderNodes(ctx context.Context) error {
	return rec.node.checkNoOlderNodes(ctx, rec.audit.State().Format())
}

// checkNoOlderNodes fails if a log in the given format must switch, and an older node runs. Unlike a node's
// verdict, it does not advise `ledger upgrade`, because those nodes may be unable to write.
func (n *offlineNode) checkNoOlderNodes(ctx context.Context, format int) error {
	older, err := trust.FindOlderNodes(ctx, n.connections.Ledger, n.dir.Home.LedgerID(), format)
	if err == nil && len(older.Names) > 0 {
		err = fmt.Errorf("an older version of effectd is running (%s), and this command would switch the log from format %d; "+
			"stop all nodes and run the command again", strings.Join(older.Names, ", "), format)
	}
	return err
}

// noteRestore records on the log's stream that a restore has begun, which makes every node wait,
// and applies a change to that note.
func (rec *recovery) noteRestore(ctx context.Context, js jetstream.JetStream, log eventlog.Log, change func(*marks.Restore)) (r *marks.Restore, err error) {
	status, err := log.Status(ctx)
	if err != nil {
		return nil, err
	}
	store := status.Fingerprint(rec.node.dir.Home.LedgerID())
	err = marks.EditNotes(ctx, js, func(n *marks.Notes) {
		if n.Restore == nil || n.Restore.Store != store {
			n.Restore = &marks.Restore{Store: store, From: rec.from}
		}
		r = n.Restore
		change(r)
	})
	return r, err
}

func markRefilled(r *marks.Restore) { r.Refilled = true }

// checkServerLog audits the log that is on the server, and checks that it is complete. If the owner
// has accepted a loss, it then appends any later entries that the archive has. Otherwise new
// entries would be written at sequence numbers that the archive already uses.
func (rec *recovery) checkServerLog(ctx context.Context, js jetstream.JetStream, isLive bool) error {
	last, err := rec.log.Last(ctx)
	if err == nil {
		err = rec.compareAudited(ctx, last)
	}
	for err == nil && rec.Last < last {
		if err = rec.checkNextBatch(ctx); err != nil {
			return fmt.Errorf("check entry %d of %d on the server: %w", rec.Last+1, last, err)
		}
		rec.node.dir.Options.Progress("recover", rec.Last, last)
	}
	last, sha := rec.Last, rec.SHA256
	if err == nil && rec.acceptLoss {
		err = rec.readArchiveAfter(ctx, last, sha, func(s events.Stored) error { return rec.add(ctx, s) })
	}
	if err == nil {
		err = rec.validate(ctx)
	}
	if err != nil || rec.Last == last {
		return err
	}
	if isLive {
		return ErrLeaderRunning
	}
	if _, err := rec.noteRestore(ctx, js, rec.log, markRefilled); err != nil {
		return err
	}
	err = rec.readArchiveAfter(ctx, last, sha, func(s events.Stored) error { return rec.appendRestoredEntry(ctx, rec.log, s) })
	if err != nil {
		return fmt.Errorf("%w: %w", ErrPartlyRestored, err)
	}
	return nil
}

// compareAudited checks that the log on the server begins with the entries of the copy that has been
// audited, which avoids a second audit of them. The reader checks the hash chain, which also covers
// the archived entries.
func (rec *recovery) compareAudited(ctx context.Context, serverEnd uint64) error {
	err := site.ForEachEntry(ctx, rec.log, max(min(rec.log.First(), rec.Last), 1), rec.Last, func(s events.Stored) (bool, error) {
		rec.node.dir.Options.Progress("check", s.Seq, max(s.Seq, serverEnd))
		if s.Seq == rec.Last && s.SHA256 != rec.SHA256 {
			return false, trust.NewDistrustError(s.Seq, "the entry differs from the one in the "+rec.from)
		}
		return true, ctx.Err()
	})
	if err != nil {
		return fmt.Errorf("check the entries on the server: %w", err)
	}
	return nil
}

// checkNextBatch audits the next batch of entries in a log that is already on the server.
func (rec *recovery) checkNextBatch(ctx context.Context) error {
	entries, err := rec.log.Read(ctx, rec.Last+1, 0)
	for _, s := range entries {
		if err := rec.add(ctx, s); err != nil {
			return err
		}
	}
	if err == nil && len(entries) == 0 { // the stream reports that this entry exists, so try again
		_, err = eventlog.Seen(ctx, rec.log, rec.Last+1)
	}
	return err
}
