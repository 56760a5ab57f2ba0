package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// An Existing describes the ledger that an earlier [Init] or [Join] has left in a data directory.
type Existing struct {
	InitResult
	// Anchored is the entry in the node's anchor, or zero if the anchor cannot be read.
	Anchored events.Position
}

// FindExisting returns the ledger in o.Data, or nil if there is none. It returns an error if that
// ledger's log is not on the server that o specifies. It changes nothing, and works while a node is
// running.
func FindExisting(ctx context.Context, o InitOptions) (*Existing, error) {
	if _, err := home.Inspect(o.Data, ""); !errors.Is(err, home.ErrExists) {
		return nil, err
	}
	h, err := home.Open(o.Data, "")
	if err != nil {
		return nil, err
	}
	found := &Existing{InitResult: InitResult{LedgerID: string(h.LedgerID()), Data: h.Dir(), Keys: h.SeedFiles()}}
	if mark, err := anchor.Read(vfs.Default, h.AnchorDir()); err == nil {
		found.Anchored.Seq = mark.Seq
	}
	switch {
	case o.NATSURL == "" && h.Elsewhere():
		return nil, fmt.Errorf("%s: a ledger %w, and its log is on an external NATS server; add --nats, or use another directory", h.Dir(), home.ErrExists)
	case o.NATSURL == "":
		return found, nil
	case !h.Elsewhere() && site.PathExists(h.NATSDir()):
		return nil, fmt.Errorf("%s: a ledger %w, and its log is on the embedded NATS server; use another directory", h.Dir(), home.ErrExists)
	}
	opts := site.WithDefaults(site.Options{Data: o.Data, NATSURL: o.NATSURL, NKeyFile: o.NKeyFile, NATS: o.NATS, Logger: o.Logger})
	if opts.NKeyFile == "" {
		if opts.NKeyFile, err = h.LedgerKeyFile(); err != nil {
			return nil, err
		}
	}
	found.NKeyFile = opts.NKeyFile
	if err := checkServerHasLog(ctx, opts, h); err != nil {
		return nil, fmt.Errorf("%s: a ledger %w, and was not changed: %w", h.Dir(), home.ErrExists, err)
	}
	return found, nil
}

func checkServerHasLog(ctx context.Context, o site.Options, h *home.Home) (err error) {
	cfg, err := h.LoadConfig()
	if err != nil {
		return err
	}
	conns, err := site.DialExternal(ctx, o, cfg.TLS)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conns.Close(ctx)) }()
	of, err := eventlog.MadeFor(ctx, conns.JS)
	if err == nil && of != "" && of != h.LedgerID() {
		err = fmt.Errorf("the server has the log of ledger %s instead of %s", of, h.LedgerID())
	}
	return err
}
