package safeguard

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// ReplaceLostAnchor gives a node that has lost its anchor a copy of the anchor of a running node
// that trusts the log. The start then checks the log against it as usual.
//
// An anchor outside of the data directory is not replaced, because its disk may only be unmounted.
func ReplaceLostAnchor(ctx context.Context, d *site.Directory, conns *site.Connections, js jetstream.JetStream) error {
	dir := site.AnchorDir(d.Options, d.Home)
	if _, _, mismatch, err := d.Home.Place(d.Config); err != nil || mismatch != "" {
		return err
	}
	if !conns.IsShared() || dir != filepath.Join(d.Home.Dir(), "anchor") || site.PathExists(filepath.Join(dir, "anchor")) {
		return nil
	}
	found, ok := copyPeersAnchor(ctx, d, conns, js)
	if !ok {
		return nil // the start reports the missing anchor
	}
	err := atomicfile.MkdirAll(dir, 0o700)
	if err == nil {
		err = anchor.Create(vfs.Default, dir, found)
	}
	if err == nil {
		err = d.Home.Anchored(d.Config)
	}
	if err != nil {
		return fmt.Errorf("replace the lost anchor: %w", err)
	}
	d.Options.Logger.Warn("replaced the lost anchor with that of a running node", "entry", found.Seq)
	return nil
}

// copyPeersAnchor returns the anchor of a running node that trusts the log, if there is one.
func copyPeersAnchor(ctx context.Context, d *site.Directory, conns *site.Connections, js jetstream.JetStream) (_ anchor.Mark, ok bool) {
	id := d.Home.LedgerID()
	peers, _ := marks.Peers{Conn: conns.Ledger, Ledger: id}.Ask(ctx)
	all, _ := trust.MarksOfPeers(slices.DeleteFunc(peers, func(p marks.Peer) bool { return !p.Trusted }))
	i := slices.IndexFunc(all, func(m marks.Mark) bool { return m.Kind == marks.Anchor && m.Seq > 0 })
	if i < 0 {
		return anchor.Mark{}, false
	}
	log, err := eventlog.Attach(ctx, js, site.WithArchive(eventlog.Config{LedgerID: id}, d.Config))
	if err != nil {
		return anchor.Mark{}, false
	}
	status, err := log.Status(ctx)
	return anchor.Mark{LedgerID: id, Fingerprint: status.Fingerprint(id), Seq: all[i].Seq, SHA256: all[i].SHA256, Time: all[i].Time}, err == nil
}
