package trust

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// FollowRestoration makes a starting node agree with the ledger's other nodes on whether the backup
// belongs to an original, and updates d.Config. It fails, without any change to the server, if the
// directory is a restored copy of the ledger on that server.
func FollowRestoration(ctx context.Context, d *site.Directory, js jetstream.JetStream) error {
	log, err := eventlog.Attach(ctx, js, site.WithArchive(eventlog.Config{LedgerID: d.Home.LedgerID()}, d.Config))
	if errors.Is(err, eventlog.ErrUntrusted) {
		return nil // the verdict reports it, and the node writes nothing
	}
	if err != nil {
		return err
	}
	if err := checkNotDrill(ctx, d, log); err != nil {
		return err
	}
	if err := PublishRestoration(ctx, d.Home, js); err != nil {
		return err
	}
	notes, err := marks.ReadNotes(ctx, js)
	if err != nil || notes.Original == nil {
		return err
	}
	if err := adoptRestoration(d, notes.Original); err != nil {
		return err
	}
	c, err := d.Home.LoadConfig()
	if err != nil {
		return err
	}
	c.FailoverTimeout = d.Config.FailoverTimeout // the options may have replaced it
	d.Config = c
	return nil
}

// checkNotDrill recognizes a restored directory that is younger than the server's stream, and has
// continued in another store. Its anchor does not show that this log has lost anything. That of any
// other directory does, because the server may have been rolled back to an earlier store.
func checkNotDrill(ctx context.Context, d *site.Directory, log eventlog.Log) error {
	if !d.Config.IsRestored() {
		return nil
	}
	status, err := log.Status(ctx)
	if err != nil {
		return err
	}
	own, unread := anchor.Read(vfs.Default, site.AnchorDir(d.Options, d.Home))
	isElsewhere := unread == nil && own.Fingerprint != status.Fingerprint(d.Home.LedgerID())
	if !isElsewhere || d.Home.Created().Time().Before(status.Created) {
		return nil
	}
	if compared, _ := marks.Compare(ctx, marks.Stream{Log: log}, AnchorMark(own)); len(compared.Contained) > 0 {
		return nil
	}
	return fmt.Errorf("%s is a copy of the ledger that has continued in another store, so it cannot use the log on this NATS server; nothing was changed; "+
		"serve it with its own server, or run effectd join with an empty directory to add a node to this ledger", d.Home.Dir())
}

// PublishRestoration tells the other nodes of the directory's restore, and of the handover of the backup.
func PublishRestoration(ctx context.Context, h *home.Home, js jetstream.JetStream) error {
	r, err := h.LastRestoration()
	if err != nil || r == nil {
		return err
	}
	if !r.Shared {
		r.Shared = true
		if err := h.SetRestoration(*r); err != nil {
			return err
		}
	}
	own := &marks.Original{Backups: r.Backups, Seq: r.Entry.Seq, SHA256: r.Entry.SHA256, Taken: r.Taken}
	return marks.EditNotes(ctx, js, func(n *marks.Notes) {
		switch known := n.Original; {
		case known == nil, known.Seq < own.Seq:
			n.Original = own
		case known.Seq == own.Seq, own.Seq == 0:
			known.Taken = known.Taken || own.Taken
		}
	})
}

func adoptRestoration(d *site.Directory, o *marks.Original) error {
	r, err := d.Home.LastRestoration()
	entry := home.RestoredEntry{Seq: o.Seq, SHA256: o.SHA256}
	switch {
	case err != nil:
		return err
	case r == nil && o.Taken:
		return nil
	case r == nil:
		r = &home.Restoration{V: events.Format, LedgerID: d.Home.LedgerID(), Server: d.Options.NATSURL, Finished: true, Confirmed: true, Shared: true}
	case r.Entry == entry && r.Taken == o.Taken:
		return nil
	}
	r.Backups, r.Entry, r.Taken = o.Backups, entry, o.Taken
	return d.Home.SetRestoration(*r)
}
