package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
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
	return home.Restore(o.Data, o.Config, of, site.Now().Wall)
}

// staleStreams returns the names of the streams that must be rebuilt if log entries were lost.
// These streams are derived from the log, so they may contain data from the lost entries.
func (rec *recovery) staleStreams() []string {
	if !rec.acceptLoss {
		return nil
	}
	return []string{wire.FeedStream, wire.HeadStream}
}

// deleteStaleStreams deletes the streams that may contain data from lost log entries.
func (rec *recovery) deleteStaleStreams(ctx context.Context, js jetstream.JetStream) error {
	for _, name := range rec.staleStreams() {
		if err := js.DeleteStream(ctx, name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// hasRecordedLoss reports whether the log already has the gap that the owner is asking for: one
// that is still unconfirmed, or that the running leader recorded after this node last ran.
func (rec *recovery) hasRecordedLoss(isLive bool) bool {
	head := rec.audit.State().Head()
	return head.Gap != nil && len(rec.compared.Conflicts) == 0 && (!head.Gap.Confirmed || isLive && rec.anchor.Seq > 0 && rec.anchor.Time < head.Generation())
}

// adoptInterruptedLoss continues a restore that was interrupted after it had logged its gap, so that the
// data directory records the loss too.
func (rec *recovery) adoptInterruptedLoss() {
	restoration, _ := rec.node.dir.Home.Restoration() // loading the settings has reported an error
	gap := rec.audit.State().Head().Gap
	if rec.historyMissing || restoration == nil || restoration.Finished || gap == nil || gap.Confirmed {
		return
	}
	rec.historyMissing, rec.gapStart = true, gap.From
}

// requireLossConfirmation marks the data directory so that the node does not write to the ledger
// until the owner confirms the loss. It also deletes the data that was derived from the lost part
// of the log. The argument is the end of the recovered log.
func (rec *recovery) requireLossConfirmation(end anchor.Mark) error {
	h := rec.node.dir.Home
	// A joined node has no user's key with which to confirm. It waits for the gap in the shared log
	// instead, which any node can confirm.
	if rec.historyMissing && (!h.Joined() || h.Unsaid()) {
		if err := trust.RecordLoss(rec.node.dir, rec.gapStart); err != nil {
			return err
		}
	}
	if err := h.UpdateRestoration(func(r *home.Restoration) {
		if !rec.hasRestoredEntry || r.Entry.Seq == 0 {
			r.Entry = home.RestoredEntry{Seq: end.Seq, SHA256: end.SHA256}
		}
	}); err != nil {
		return err
	}
	if !rec.acceptLoss && !rec.compared.Supersedes(marks.Anchor, "") && !rec.compared.Supersedes(marks.Projection, "") {
		return nil
	}
	return errors.Join(projector.Reset(h.ProjectionDir(), projector.Options{}), os.RemoveAll(h.TreeDir()),
		anchor.ForgetHead(vfs.Default, site.AnchorDir(rec.node.dir.Options, h)))
}

// finishRecovery makes the node trust the recovered log.
func (n *offlineNode) finishRecovery(ctx context.Context, m anchor.Mark) error {
	if err := n.resetAnchor(ctx, m); err != nil {
		return err
	}
	return errors.Join(n.dir.RememberAnchorDir(), n.forgetDisputes())
}

// resetAnchor points the anchor at the new store, and recreates the anchor if it was lost.
func (n *offlineNode) resetAnchor(ctx context.Context, m anchor.Mark) error {
	reached := home.ReachedEntry{LedgerID: m.LedgerID, Seq: m.Seq, SHA256: m.SHA256, Time: m.Time}
	if n.anchor != nil && n.anchor.Load().SHA256 == m.SHA256 { // reached-N may be ahead, and is still evidence
		return n.anchor.Replace(ctx, m)
	}
	if n.anchor != nil {
		return errors.Join(n.anchor.Replace(ctx, m), n.dir.Home.ReachEntry(reached))
	}
	if err := recreateAnchor(site.AnchorDir(n.dir.Options, n.dir.Home), m); err != nil { // the existing anchor is unreadable
		return err
	}
	return errors.Join(n.dir.Home.Anchored(n.dir.Config), n.dir.Home.ReachEntry(reached))
}

// recreateAnchor keeps the directory, which may be a mount point that holds other files.
func recreateAnchor(dir string, m anchor.Mark) error {
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, "anchor")), anchor.ForgetHead(vfs.Default, dir)); err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return anchor.Create(vfs.Default, dir, m)
}
