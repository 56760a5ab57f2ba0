package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// An offlineNode provides access to a stopped node's log for maintenance. It holds the lock on the
// node's data directory.
type offlineNode struct {
	dir         *site.Directory
	connections *site.Connections // nil until the log is opened
	anchor      *anchor.Anchor    // nil until it is opened, or if it cannot be read
}

// openOffline locks a stopped node's data directory. If an embedded server is later started on the
// directory's store, only this process can use that server.
func openOffline(opts site.Options) (*offlineNode, error) {
	opts = site.WithDefaults(opts)
	opts.Listen = "127.0.0.1:0"
	d, err := site.OpenDirectory(opts)
	if err != nil {
		return nil, err
	}
	return &offlineNode{dir: d}, nil
}

// requestOffline is like [openOffline], but also works beside a node that is not writing.
func requestOffline(ctx context.Context, opts site.Options) (*offlineNode, error) {
	opts.Listen = "127.0.0.1:0"
	d, err := site.RequestDirectory(ctx, site.WithDefaults(opts))
	return &offlineNode{dir: d}, err
}

// RestartWaiting makes a running node that is not writing stop with embedded.ErrConfirmed.
func RestartWaiting(ctx context.Context, data string) error {
	node, err := nodefile.Read(data)
	if err != nil {
		return err
	}
	n, err := requestOffline(ctx, site.Options{Data: data, Config: node.Config, NATSURL: node.NATSURL})
	if err != nil {
		return err
	}
	return n.dir.Release(ctx)
}

// OpenLog opens the log of a stopped node for reading. It either connects to the external server or
// starts a private server on a copy of the store. The caller must call `release` to close the log
// and unlock the directory.
//
// If the log is damaged, reading it returns the entries that survived, followed by an error of type
// [*eventlog.Distrust].
func OpenLog(ctx context.Context, opts site.Options) (log eventlog.Log, release func(), err error) {
	n, err := openOffline(opts)
	if err != nil {
		return nil, nil, err
	}
	stream, err := n.openLog(ctx)
	var damage *eventlog.Distrust
	if errors.As(err, &damage) && n.connections != nil {
		stream, err = n.openDamagedLog(ctx, damage)
	}
	if err != nil {
		return nil, nil, errors.Join(err, n.dir.Release(ctx))
	}
	return stoppedLog{stream, n.connections, damage}, func() { _ = n.dir.Release(ctx) }, nil
}

func (n *offlineNode) openDamagedLog(ctx context.Context, why *eventlog.Distrust) (*eventlog.Stream, error) {
	log, err := eventlog.Salvage(ctx, n.connections.JS, site.WithArchive(eventlog.Config{LedgerID: n.dir.Home.LedgerID()}, n.dir.Config))
	if err != nil {
		return nil, why
	}
	return log, nil
}

// A stoppedLog is the log of a stopped node, whose directory this process has locked.
type stoppedLog struct {
	*eventlog.Stream
	connections *site.Connections
	damage      *eventlog.Distrust // nil if the stream has passed its checks
}

// Read returns an error after the last readable entry of a damaged log, so that callers cannot
// mistake that entry for the end.
func (l stoppedLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	entries, err := l.Stream.Read(ctx, from, limit)
	if l.damage != nil && err == nil && len(entries) == 0 {
		err = trust.NewDistrustError(from, l.damage.Reason)
	}
	return entries, err
}

func (n *offlineNode) openLog(ctx context.Context) (_ *eventlog.Stream, err error) {
	if n.dir.Options.NATSURL != "" {
		err = n.dial(ctx)
	} else {
		n.connections, err = n.connectToCopy(ctx, n.dir.Home.NATSDir())
	}
	if err != nil {
		return nil, err
	}
	return eventlog.Attach(ctx, n.connections.JS, site.WithArchive(eventlog.Config{LedgerID: n.dir.Home.LedgerID(), Replicas: n.connections.Replicas(n.dir.Config)}, n.dir.Config))
}

// dial connects to the external server that stores the log.
func (n *offlineNode) dial(ctx context.Context) (err error) {
	if n.connections, err = site.DialExternal(ctx, n.dir.Options, n.dir.Config.TLS); err == nil {
		n.dir.OnRelease(n.connections.Close)
	}
	return err
}

// connectToCopy copies the store, starts a server on the copy, and connects to it. It uses a copy
// because the server truncates a damaged store, which would destroy the evidence of the damage.
func (n *offlineNode) connectToCopy(ctx context.Context, store string) (*site.Connections, error) {
	if !site.PathExists(store) {
		return nil, trust.NewDistrustError(0, "the store "+store+" is missing")
	}
	copied, err := home.NewScratch()
	if err != nil {
		return nil, err
	}
	n.dir.OnRelease(func(context.Context) error { return copied.Remove() })
	if err := copyLiveStore(copied.Dir(), feedHidingFS{os.DirFS(store)}); err != nil {
		return nil, fmt.Errorf("copy the store: %w", err)
	}
	private := n.dir.Config
	private.TLS = home.TLSConfig{} // TLS is not needed, because only this process connects
	conns, err := site.StartEmbedded(ctx, n.dir.Options, copied.Dir(), private)
	if err == nil {
		n.dir.OnRelease(conns.Close)
	}
	return conns, err
}

// copyLiveStore copies a store to a directory. A running server renames and removes files, so the
// copy starts over if a listed file is gone.
func copyLiveStore(dir string, store fs.FS) error {
	const maxAttempts = 10
	for attempt := 1; ; attempt++ {
		err := os.CopyFS(dir, store)
		if !errors.Is(err, fs.ErrNotExist) || attempt == maxAttempts {
			return err
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
}

// feedHidingFS is a view of a store directory that hides the feed stream. The feed can be larger
// than the log, and is not needed to read the log.
type feedHidingFS struct{ fs.FS }

// ReadDir implements [fs.ReadDirFS].
func (w feedHidingFS) ReadDir(name string) ([]fs.DirEntry, error) {
	all, err := fs.ReadDir(w.FS, name)
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return e.Name() == wire.FeedStream }), err
}

// ReadLink implements [fs.ReadLinkFS].
func (w feedHidingFS) ReadLink(name string) (string, error) { return fs.ReadLink(w.FS, name) }

// Lstat implements [fs.ReadLinkFS].
func (w feedHidingFS) Lstat(name string) (fs.FileInfo, error) { return fs.Lstat(w.FS, name) }

// Rebuild deletes the projection of a stopped node and rebuilds it from the log. It first verifies
// the log against the anchor, so that a damaged log cannot replace a good projection.
func Rebuild(ctx context.Context, opts site.Options) (err error) {
	n, err := openOffline(opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	log, err := n.openLog(ctx)
	if err != nil {
		return err
	}
	if err := CheckAnchor(ctx, n.dir.Options, log); err != nil {
		return err
	}
	if err := checkSegments(ctx, log, n.dir.Config); err != nil {
		return fmt.Errorf("cannot rebuild the projection, so it was left unchanged: %w", err)
	}
	if err := projector.Reset(n.dir.Home.ProjectionDir(), projector.Options{}); err != nil {
		return fmt.Errorf("rebuild: %w", err)
	}
	p, err := OpenProjection(n.dir.Home.ProjectionDir(), n.dir.Home.LedgerID(), projector.Options{Now: func() events.Instant { return site.Now().Wall }, Logger: n.dir.Options.Logger})
	if err != nil {
		return fmt.Errorf("rebuild: %w", err)
	}
	err = p.CatchUp(ctx, log, func(done, total uint64) { n.dir.Options.Progress("projection", done, total) })
	return errors.Join(err, p.Close())
}

// CheckSeen is like [CheckAnchor], but returns nil if the anchor is missing. It is intended for
// read-only callers, since the anchor may be stored elsewhere.
func CheckSeen(ctx context.Context, opts site.Options, log eventlog.Log) error {
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return err
	}
	if _, err := anchor.Read(vfs.Default, site.AnchorDir(opts, h)); errors.Is(err, anchor.ErrMissing) {
		return nil
	}
	return CheckAnchor(ctx, opts, log)
}

// CheckAnchor verifies a log against the anchor of a data directory, whether or not a node is
// running there. It returns a *eventlog.Distrust error that describes any mismatch.
func CheckAnchor(ctx context.Context, opts site.Options, log eventlog.Log) error {
	opts = site.WithDefaults(opts)
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return err
	}
	mark, err := trust.ReadAnchor(&site.Directory{Options: opts, Home: h})
	if err != nil {
		return err
	}
	if mark, err = trust.FollowMigration(ctx, log, nil, mark); err != nil {
		return err
	}
	_, err = trust.CheckAnchor(ctx, log, mark)
	return err
}
