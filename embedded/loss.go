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

// errPeeked ends the reading of a copy of which only the first entry was wanted.
var errPeeked = errors.New("only the first entry was read")

// restoreHome makes a data directory out of one that has only the keys and files of a lost ledger. A
// directory that is a ledger is left as it is.
func restoreHome(ctx context.Context, o RecoverOptions) error {
	_, err := home.Open(o.Data, o.Config)
	if !errors.Is(err, home.ErrNotLedger) {
		return err
	}
	var of events.LedgerID
	err = o.Entries(ctx, func(s events.Stored) error {
		of = s.LedgerID
		return errPeeked
	})
	if of == "" {
		return errors.Join(err, fmt.Errorf("%s: there is neither a ledger nor an entry of one to recover from", o.Data))
	}
	return home.Restore(o.Data, of, now().Wall)
}

// beyond are the streams that have to be made again after a loss: they were made from the log, and may
// hold more than is left of it.
func (f *refill) beyond() []string {
	if !f.lossy {
		return nil
	}
	return []string{wire.FeedStream, wire.HeadStream}
}

// forgetBeyond removes these streams from the server on which the ledger goes on, unless another node
// has done so already: then they are made from what is left.
func (f *refill) forgetBeyond(ctx context.Context, js jetstream.JetStream) error {
	status, err := f.log.Status(ctx)
	if err != nil || f.known(status.Fingerprint(f.n.dir.home.LedgerID())) {
		return err
	}
	for _, name := range f.beyond() {
		if err := js.DeleteStream(ctx, name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// known reports whether the log says already that it goes on in a store without a part of its
// history.
func (f *refill) known(store events.Digest) bool {
	head := f.audit.State().Head()
	return head.Fingerprint == store && head.Gap != nil && head.Gap.Store == store
}

// noteLoss makes sure that nothing is written in the directory before its owner has confirmed the loss,
// and drops what was made from the lost part of the log.
func (f *refill) noteLoss() error {
	h := f.n.dir.home
	if !f.doubt {
		return nil
	}
	if !f.told { // else whoever confirms it does so for all nodes
		if err := h.Lose(f.n.dir.config, f.time); err != nil {
			return err
		}
	}
	if !f.lossy {
		return nil
	}
	return errors.Join(projector.Reset(h.ProjectionDir(), projector.Options{}), os.RemoveAll(h.TreeDir()),
		anchor.ForgetHead(vfs.Default, f.n.dir.opts.anchorDir(h)))
}

// anchorAt has the anchor know the new store; one that was lost is made anew.
func (n *stopped) anchorAt(ctx context.Context, m anchor.Mark) error {
	if n.anchor != nil {
		return errors.Join(n.anchor.Replace(ctx, m), n.dir.home.Reach(m.Seq))
	}
	dir := n.dir.opts.anchorDir(n.dir.home)
	if err := os.RemoveAll(dir); err != nil { // what is there could not be read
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
