package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// stopped is a node that does not run: its directory is held while somebody works on its log.
type stopped struct {
	dir         *directory
	connections *connections   // nil until the log is opened
	anchor      *anchor.Anchor // nil until it is asked for, or if it cannot be read
}

// openStopped takes the directory of a node that does not run. Nobody else reaches the server that
// is started on its store.
func openStopped(opts Options) (*stopped, error) {
	opts = opts.withDefaults()
	opts.Listen = "127.0.0.1:0"
	d, err := openDirectory(opts)
	if err != nil {
		return nil, err
	}
	return &stopped{dir: d}, nil
}

// OpenLog reads the log of a stopped node: that of an external server, or of the
// store, through a server of its own that nobody else can reach. Of a damaged one it
// gives what is left, and where that ends the *eventlog.Distrust. The release gives
// everything back.
func OpenLog(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	n, err := openStopped(opts)
	if err != nil {
		return nil, nil, err
	}
	log, err = n.openLog(ctx)
	var damage *eventlog.Distrust
	if errors.As(err, &damage) && n.connections != nil {
		log, err = n.openDamaged(ctx, damage)
	}
	if err != nil {
		return nil, nil, errors.Join(err, n.dir.release(ctx))
	}
	return log, func() { _ = n.dir.release(ctx) }, nil
}

func (n *stopped) openDamaged(ctx context.Context, why *eventlog.Distrust) (eventlog.Log, error) {
	js, err := jetstream.New(n.connections.ledger)
	if err != nil {
		return nil, err
	}
	log, err := eventlog.Salvage(ctx, js, eventlog.Config{LedgerID: n.dir.home.LedgerID()})
	if err != nil {
		return nil, why
	}
	return damaged{log, why}, nil
}

// damaged is a log that is not to be trusted: the end of what is left is never taken
// for its end.
type damaged struct {
	*eventlog.Stream
	why *eventlog.Distrust
}

func (d damaged) Read(ctx context.Context, from uint64, most int) ([]events.Stored, error) {
	entries, err := d.Stream.Read(ctx, from, most)
	if err == nil && len(entries) == 0 {
		err = distrust(from, d.why.Reason)
	}
	return entries, err
}

func (n *stopped) openLog(ctx context.Context) (_ eventlog.Log, err error) {
	if n.dir.opts.NATSURL != "" {
		err = n.dial(ctx)
	} else {
		n.connections, err = n.connectToCopy(ctx, n.dir.home.NATSDir())
	}
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(n.connections.ledger)
	if err != nil {
		return nil, err
	}
	return eventlog.Attach(ctx, js, eventlog.Config{LedgerID: n.dir.home.LedgerID(), Replicas: n.connections.replicas(n.dir.config)})
}

// dial reaches the external server that has the log.
func (n *stopped) dial(ctx context.Context) (err error) {
	if n.connections, err = dialExternal(ctx, n.dir.opts, n.dir.config.TLS); err == nil {
		n.dir.onRelease(n.connections.close)
	}
	return err
}

// connectToCopy starts the server on a copy of a store: starting on a damaged
// one it would cut it, and with it the evidence.
func (n *stopped) connectToCopy(ctx context.Context, store string) (*connections, error) {
	if !there(store) {
		return nil, distrust(0, "the store "+store+" is missing")
	}
	copied, err := home.NewScratch()
	if err != nil {
		return nil, err
	}
	n.dir.onRelease(func(context.Context) error { return copied.Remove() })
	if err := os.CopyFS(copied.Dir(), withoutFeed{os.DirFS(store)}); err != nil {
		return nil, fmt.Errorf("copy the store: %w", err)
	}
	private := n.dir.config
	private.TLS = home.TLSConfig{} // nobody else connects
	conns, err := connectTo(ctx, n.dir.opts, copied.Dir(), private)
	if err == nil {
		n.dir.onRelease(conns.close)
	}
	return conns, err
}

// withoutFeed is a store without the feed, which may be larger than the log and is of no use to
// who reads that.
type withoutFeed struct{ fs.FS }

// ReadDir implements [fs.ReadDirFS].
func (w withoutFeed) ReadDir(name string) ([]fs.DirEntry, error) {
	all, err := fs.ReadDir(w.FS, name)
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return e.Name() == wire.FeedStream }), err
}

// ReadLink implements [fs.ReadLinkFS].
func (w withoutFeed) ReadLink(name string) (string, error) { return fs.ReadLink(w.FS, name) }

// Lstat implements [fs.ReadLinkFS].
func (w withoutFeed) Lstat(name string) (fs.FileInfo, error) { return fs.Lstat(w.FS, name) }

// Rebuild drops the projection of a stopped node and folds it again from the log,
// if that is the log which the anchor has seen: a good projection is not given up
// for a damaged log.
func Rebuild(ctx context.Context, opts Options) (err error) {
	n, err := openStopped(opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.dir.release(ctx)) }()
	log, err := n.openLog(ctx)
	if err != nil {
		return err
	}
	if err := CheckAnchor(ctx, n.dir.opts, log); err != nil {
		return err
	}
	if err := projector.Reset(n.dir.home.ProjectionDir(), projector.Options{}); err != nil {
		return fmt.Errorf("rebuild: %w", err)
	}
	p, err := openProjection(n.dir.home.ProjectionDir(), n.dir.home.LedgerID(), projector.Options{Now: func() events.Instant { return now().Wall }, Logger: n.dir.opts.Logger})
	if err != nil {
		return fmt.Errorf("rebuild: %w", err)
	}
	err = p.CatchUp(ctx, log, func(done, total uint64) { n.dir.opts.Progress("projection", done, total) })
	return errors.Join(err, p.Close())
}

// CheckSeen is [CheckAnchor] for who only reads: without an anchor, which may lie
// elsewhere, there is nothing to compare.
func CheckSeen(ctx context.Context, opts Options, log eventlog.Log) error {
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return err
	}
	if _, err := anchor.Read(vfs.Default, opts.anchorDir(h)); errors.Is(err, anchor.ErrMissing) {
		return nil
	}
	return CheckAnchor(ctx, opts, log)
}

// CheckAnchor compares a log with the anchor of a data directory, whether a node
// runs there or not: nil, or a *eventlog.Distrust that says what differs.
func CheckAnchor(ctx context.Context, opts Options, log eventlog.Log) error {
	opts = opts.withDefaults()
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return err
	}
	mark, err := anchor.Read(vfs.Default, opts.anchorDir(h))
	if err != nil {
		return anchorFault(err)
	}
	if mark.LedgerID != h.LedgerID() {
		return distrust(0, "the anchor belongs to another ledger")
	}
	_, err = checkAnchor(ctx, log, mark)
	return err
}
