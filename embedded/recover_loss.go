package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// errStopAfterFirstEntry stops the iteration over a copy after its first entry.
var errStopAfterFirstEntry = errors.New("stopped after reading the first entry")

// restoreHome recreates a lost ledger's data directory when only its keys and configuration files
// remain. It does nothing if the directory already contains a ledger.
func restoreHome(ctx context.Context, o RecoverOptions) error {
	_, err := home.Open(o.Data, o.Config)
	if !errors.Is(err, home.ErrNotLedger) {
		return err
	}
	var of events.LedgerID
	err = o.Entries(ctx, func(s events.Stored) error {
		of = s.LedgerID
		return errStopAfterFirstEntry
	})
	if of == "" {
		return errors.Join(err, fmt.Errorf("%s is not a ledger's data directory, and the copy of the log does not contain "+
			"any entries to recover", o.Data))
	}
	return home.Restore(o.Data, of, now().Wall)
}

// staleStreams returns the names of the streams that must be rebuilt if log entries were lost.
// These streams are derived from the log, so they may contain data from the lost entries.
func (rec *recovery) staleStreams() []string {
	if !rec.acceptLoss {
		return nil
	}
	return []string{wire.FeedStream, wire.HeadStream}
}

// deleteStaleStreams deletes the streams that may contain data from lost log entries. It does
// nothing if another node has already recovered the log, because in that case the streams have been
// rebuilt from the remaining entries.
func (rec *recovery) deleteStaleStreams(ctx context.Context, js jetstream.JetStream) error {
	status, err := rec.log.Status(ctx)
	if err != nil || rec.hasRecordedLoss(status.Fingerprint(rec.node.dir.home.LedgerID())) {
		return err
	}
	for _, name := range rec.staleStreams() {
		if err := js.DeleteStream(ctx, name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// hasRecordedLoss reports whether the log already records that it was recovered into the given
// store and that part of its history was lost.
func (rec *recovery) hasRecordedLoss(store events.Digest) bool {
	head := rec.audit.State().Head()
	return head.Fingerprint == store && head.Gap != nil && head.Gap.Store == store
}

// requireLossConfirmation marks the data directory so that no node writes to the ledger until the
// owner confirms the loss. It also deletes the data that was derived from the lost part of the log.
func (rec *recovery) requireLossConfirmation() error {
	h := rec.node.dir.home
	if !rec.historyMissing {
		return nil
	}
	// If another node has already recorded the loss, its confirmation applies to all nodes.
	if !rec.lossRecorded {
		if err := h.Lose(rec.node.dir.config, rec.time); err != nil {
			return err
		}
	}
	if !rec.acceptLoss {
		return nil
	}
	return errors.Join(projector.Reset(h.ProjectionDir(), projector.Options{}), os.RemoveAll(h.TreeDir()),
		anchor.ForgetHead(vfs.Default, rec.node.dir.opts.anchorDir(h)))
}

// resetAnchor points the anchor at the new store, and recreates the anchor if it was lost.
func (n *offlineNode) resetAnchor(ctx context.Context, m anchor.Mark) error {
	if n.anchor != nil {
		return errors.Join(n.anchor.Replace(ctx, m), n.dir.home.Reach(m.Seq))
	}
	dir := n.dir.opts.anchorDir(n.dir.home)
	if err := os.RemoveAll(dir); err != nil { // the existing anchor is unreadable
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := anchor.Create(vfs.Default, dir, m); err != nil {
		return err
	}
	return errors.Join(n.dir.home.Anchored(n.dir.config), n.dir.home.Reach(m.Seq))
}
