package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
	"github.com/effectd/effectd/projector/heads"
)

// Adopt makes a stopped node trust a log that has been restored on an external server. This is
// necessary because a restored log has a new store fingerprint.
//
// The log must contain an unchanged copy of every entry that the node's anchor and projection have
// seen, and of every entry that other nodes have published. If it does not, Adopt fails without
// changing anything.
//
// Each of the ledger's nodes must adopt the log. The first node to do so records the recovery and
// recreates any streams that were not restored.
func Adopt(ctx context.Context, opts Options) (r Recovered, err error) {
	return adopt(ctx, RecoverOptions{Options: opts, From: "restored stream"})
}

// AdoptWithLoss is like [Adopt], but accepts a log that is missing entries that the ledger has
// seen. Nothing is written until the owner confirms the loss, and all open effects then become
// unknown.
func AdoptWithLoss(ctx context.Context, opts Options) (r Recovered, err error) {
	return adopt(ctx, RecoverOptions{Options: opts, From: "restored stream", AcceptLoss: true})
}

// adopt makes a stopped node trust the log on an external server. If o.Entries is not nil, adopt
// first writes those entries to the server.
func adopt(ctx context.Context, o RecoverOptions) (r Recovered, err error) {
	n, err := openOffline(o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.release(ctx)) }()
	f, anchored, err := n.newRecovery(o.From, o.AcceptLoss)
	if err != nil {
		return r, err
	}
	if err = n.dial(ctx); err != nil {
		return r, err
	}
	js, err := n.connections.jetStream()
	if err != nil {
		return r, err
	}
	if !o.AcceptLoss {
		others, err := readLastPublishedEntries(ctx, js)
		if err != nil {
			return r, err
		}
		f.seen = append(f.seen, others...)
	}
	if o.Entries = n.extendSourceWithArchive(o.Entries); o.Entries != nil {
		last, err := f.checkCopy(ctx, o)
		if errors.Is(err, ErrIncomplete) && !errors.Is(err, ErrOutdatedAnchor) && hasAnchoredEntry(ctx, js, n, anchored) {
			return r, ErrAlreadyRestored
		}
		if err == nil {
			err = f.upload(ctx, js, o, last)
		}
		if err != nil {
			return r, fmt.Errorf("recover from %s: %w", f.from, err)
		}
		defer func() {
			if err != nil {
				err = fmt.Errorf("%w: %w", ErrPartlyRestored, err)
			}
		}()
	}
	replicas := n.connections.replicas(n.dir.config)
	if f.log, err = eventlog.Attach(ctx, js, withArchive(eventlog.Config{LedgerID: n.dir.home.LedgerID(), Replicas: replicas}, n.dir.config)); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	if err := f.checkServerLog(ctx); err != nil {
		return r, fmt.Errorf("recover from the %s: %w", f.from, err)
	}
	if err := f.deleteStaleStreams(ctx, js); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	if f.backupDir = o.Beside; f.backupDir != "" {
		if err := f.markStreamsFromInterruptedRestore(ctx, js); err != nil {
			return r, fmt.Errorf("recover: %w", err)
		}
	}
	if err := f.createAuxStreams(ctx, js, replicas); err != nil {
		return r, err
	}
	end, err := f.recordRecovery(ctx)
	if err != nil {
		return r, err
	}
	if err := f.requireLossConfirmation(); err != nil {
		return r, err
	}
	if err := n.resetAnchor(ctx, end); err != nil {
		return r, err
	}
	if o.Entries != nil {
		if err := n.dir.home.NoteElsewhere(); err != nil {
			return r, err
		}
	}
	return f.result(end), n.dir.home.LeaveStore(home.Moved{LedgerID: n.dir.home.LedgerID(), To: o.NATSURL, At: now().Wall, Seq: end.Seq, SHA256: end.SHA256})
}

// readLastPublishedEntries returns the newest log entry that is referenced by the signed heads, and
// the newest one that is referenced by the feed, if those streams exist. These entries matter
// because other nodes may have written to the log and sent effects while this node was down.
func readLastPublishedEntries(ctx context.Context, js jetstream.JetStream) (seen []seenEntry, err error) {
	// Use a timeout, because a cluster does not reply at all during a leader election.
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	for name, newest := range map[string]func() (seenEntry, error){
		wire.HeadStream: func() (seenEntry, error) {
			note, err := heads.Newest(ctx, js)
			if err != nil {
				return seenEntry{}, err
			}
			h, err := heads.Read(note)
			return seenEntry{seq: h.Position.Seq, sha256: h.Entry}, err
		},
		wire.FeedStream: func() (seenEntry, error) {
			at, entry, err := feed.Newest(ctx, js)
			return seenEntry{seq: at.Seq, sha256: entry}, err
		},
	} {
		_, err := js.Stream(ctx, name)
		var w seenEntry
		if err == nil {
			w, err = newest()
		}
		switch {
		case err == nil:
			w.source = "the stream " + name
			seen = append(seen, w)
		case !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, jetstream.ErrMsgNotFound):
			return nil, fmt.Errorf("recover: %s: %w", name, err)
		}
	}
	return seen, nil
}

// checkServerLog audits the log that is on the server, and checks that it is complete. If the owner
// has accepted a loss, it then appends any later entries that the archive has. Otherwise new
// entries would be written at sequence numbers that the archive already uses.
func (rec *recovery) checkServerLog(ctx context.Context) error {
	last, err := rec.log.Last(ctx)
	for err == nil && rec.last < last {
		err = rec.checkNextBatch(ctx)
		rec.node.dir.opts.Progress("recover", rec.last, last)
	}
	last, sha := rec.last, rec.sha256
	if err == nil && rec.acceptLoss {
		err = rec.node.readArchiveAfter(ctx, last, sha, func(s events.Stored) error { return rec.add(ctx, s) })
	}
	if err == nil {
		err = rec.validate()
	}
	if err == nil {
		err = rec.checkAdoptable(ctx)
	}
	if err != nil || rec.last == last {
		return err
	}
	err = rec.node.readArchiveAfter(ctx, last, sha, func(s events.Stored) error { return rec.appendRestoredEntry(ctx, rec.log, s) })
	if err != nil {
		return fmt.Errorf("%w: %w", ErrPartlyRestored, err)
	}
	return nil
}

// checkNextBatch audits the next batch of entries in a log that is already on the server.
func (rec *recovery) checkNextBatch(ctx context.Context) error {
	entries, err := rec.log.Read(ctx, rec.last+1, 0)
	for _, s := range entries {
		if err := rec.add(ctx, s); err != nil {
			return err
		}
	}
	if err == nil && len(entries) == 0 { // the stream reports that this entry exists, so try again
		_, err = eventlog.Seen(ctx, rec.log, rec.last+1)
	}
	return err
}
