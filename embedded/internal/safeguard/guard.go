package safeguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector"
)

// Config has the parts of a node that a [Guard] uses.
type Config struct {
	Dir         *site.Directory
	Node        string // the node's name
	Connections *site.Connections
	Ledger      *leadership.Authority
	Store       Store
	Problems    *monitor.Problems
	// Publish is called with each new verdict before any caller sees it.
	Publish func(trust.Verdict)
}

// A Store is a node's log, anchor and projection, with the results of their checks at the start.
type Store struct {
	Log        *eventlog.Stream // nil if the stream is missing or misconfigured
	Created    time.Time        // when the stream was created; zero if it is missing
	Projection *projector.Projection
	// Anchor returns the anchor's entry, and Mark durably advances it.
	Anchor func() marks.Mark
	Mark   func(ctx context.Context, seq uint64, sha events.Digest) error

	Fault, AnchorErr error // why the log and the anchor failed their checks
	IsAnchorMissing  bool
}

// A Guard compares a node's log with its marks: at the start, before every backup, and when
// another node asks for it (invariant M14 of package embedded).
type Guard struct {
	dir         *site.Directory
	node        string
	connections *site.Connections
	ledger      *leadership.Authority
	store       Store
	js          jetstream.JetStream
	peers       *marks.Peers // nil if the server is embedded
	problems    *monitor.Problems

	sources  trust.Sources // those that do not change while the node runs
	verdicts verdictKeeper
	isIntact bool
	outside  outsideWriter
	// unanchored has the marks that the node has started with, and that its anchor does not cover yet.
	unanchored atomic.Pointer[[]marks.Mark]

	compareNow chan struct{}
	backUpNow  chan struct{}
	// backup is the end of this node's backup when it was last read, or nil if there is none.
	backup atomic.Pointer[marks.Mark]
	// foreign is an entry that another writer has stored in the backup, or nil. It need not be the
	// backup's end.
	foreign atomic.Pointer[marks.Mark]
	// archived is the end of the archive when it was last read, or nil if there is none.
	archived atomic.Pointer[marks.Mark]
	// remembered mirrors the memory, so that its readers never wait for a comparison.
	remembered atomic.Pointer[marks.Memory]

	mu     sync.Mutex // serializes comparisons, and guards memory
	memory marks.Memory
}

// NewGuard returns a guard, which has no verdict until [Guard.JudgeAtStart].
func NewGuard(c Config) (g *Guard, err error) {
	d := c.Dir
	g = &Guard{dir: d, node: c.Node, connections: c.Connections, ledger: c.Ledger, store: c.Store, js: c.Connections.JS, problems: c.Problems,
		compareNow: make(chan struct{}, 1), backUpNow: make(chan struct{}, 1),
		sources: trust.SourcesOf(d, marks.Memory{}), verdicts: verdictKeeper{ledger: c.Ledger, publish: c.Publish}}
	g.sources.JS = g.js
	if g.store.Log != nil {
		g.sources.Log = g.store.Log
	}
	g.unanchored.Store(new(g.sources.StandIns(g.store.Projection.State().Head())))
	if g.connections.IsShared() {
		g.peers = &marks.Peers{Conn: g.connections.Ledger, Ledger: d.Home.LedgerID()}
	}
	if g.memory, err = marks.LoadMemory(d.Home.Dir()); err != nil {
		return nil, err
	}
	g.setMemory(g.memory)
	return g, g.acceptForgetRequests()
}

// JudgeAtStart reaches the node's first verdict, before it writes or sends. It returns the verdict as
// `distrust`, which is nil if the node may write.
func (g *Guard) JudgeAtStart(ctx context.Context) (distrust, err error) {
	d, head := g.dir, g.store.Projection.State().Head()
	facts := trust.Facts{IsShared: g.peers != nil, Fault: g.store.Fault, AnchorErr: g.store.AnchorErr}
	if facts.Place, err = trust.ReadPlace(d, head); err != nil {
		return nil, err
	}
	if facts.Older, err = g.findOlderNodes(ctx, facts); err != nil {
		return nil, err
	}
	e, err := g.gather(ctx, facts, true)
	if err != nil {
		return nil, fmt.Errorf("compare the log with its marks: %w", err)
	}
	if e.StreamsErr != nil {
		notifyOnce(g.compareNow)
	}
	g.isIntact = e.Fault == nil && e.AnchorErr == nil && len(e.AllConflicts()) == 0
	if g.isIntact {
		if err := g.recordDirectory(e.Place, head); err != nil {
			return nil, err
		}
	} else {
		e.Place = trust.Place{} // there is nothing to confirm before the log has been repaired
	}
	v := trust.Judge(e)
	e.HasPassedMarks = !isWaitingForMarks(v)
	g.verdicts.set(*e)
	return e.AsError(v), nil
}

// recordDirectory records what the start has learned about a directory whose log is intact.
func (g *Guard) recordDirectory(place trust.Place, head aggregate.Head) error {
	if place.IsLossConfirmed {
		// Nobody has reviewed this node's files, which may be older than the log.
		review, err := rulesync.ReviewFiles(g.dir.Home, g.store.Projection.State(), func(func(*events.Stored)) error { return nil })
		if err == nil {
			err = review.Resolve(false)
		}
		if err != nil {
			return fmt.Errorf("compare the configuration files with the recovered log: %w", err)
		}
	}
	if err := place.Record(g.dir, head); err != nil {
		return err
	}
	if g.peers != nil {
		if err := g.dir.Home.NoteElsewhere(); err != nil {
			return err
		}
	}
	return g.dir.RememberAnchorDir()
}

// IsIntact reports whether, at the start, the log was undamaged and agreed with every mark that
// could be read.
func (g *Guard) IsIntact() bool { return g.isIntact }

// Place returns what the owner had to confirm when the node started.
func (g *Guard) Place() trust.Place {
	_, facts := g.verdicts.current()
	return facts.Place
}

// Check compares the log with the marks that are quick to read. It returns any conflict, or the
// error that prevented the comparison.
func (g *Guard) Check(ctx context.Context) error {
	_, err := g.check(ctx, false)
	return err
}

// check compares the log of a running node with its marks, and updates the verdict. It returns any
// conflict, or the error that prevented the comparison.
func (g *Guard) check(ctx context.Context, everything bool) (*trust.Evidence, error) {
	v, facts := g.verdicts.current()
	older, err := g.findOlderNodes(ctx, facts)
	if err != nil {
		return nil, err
	}
	facts.Older = older
	e, err := g.gather(ctx, facts, everything || !v.MayWrite())
	if err != nil {
		return nil, err
	}
	v = g.verdicts.update(*e)
	if len(e.Conflicts) > 0 {
		return e, e.AsError(v)
	}
	return e, e.CompareErr
}

// findOlderNodes reads the format from the log's last entry, because the projection of a waiting
// node does not follow the log.
func (g *Guard) findOlderNodes(ctx context.Context, facts trust.Facts) (trust.OlderNodes, error) {
	if !facts.IsShared || facts.Fault != nil || g.store.Projection.State().IsWritable() {
		return trust.OlderNodes{}, nil //nolint:nilerr // the verdict reports the fault
	}
	last, err := g.store.Log.Last(ctx)
	var end events.Stored
	if err == nil {
		end, err = eventlog.Seen(ctx, g.store.Log, last)
	}
	if errors.Is(err, eventlog.ErrUntrusted) { // the comparison or the next start judges that
		return trust.OlderNodes{}, nil
	}
	if err != nil {
		return trust.OlderNodes{}, fmt.Errorf("read the log's format: %w", err)
	}
	return trust.FindOlderNodes(ctx, g.connections.Ledger, g.dir.Home.LedgerID(), end.V)
}

// gather gathers the evidence, and records its conflicts and the marks that are now required. It
// leaves out the running nodes, the feed and the signed heads unless `everything` is set.
func (g *Guard) gather(ctx context.Context, facts trust.Facts, everything bool) (*trust.Evidence, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sources
	s.Facts, s.IsQuick, s.Memory, s.Projected = facts, !everything, g.memory, g.store.Projection.State()
	s.Anchor, s.Head, s.Unanchored = g.store.Anchor(), s.Projected.Head(), *g.unanchored.Load()
	if m := g.foreign.Load(); m != nil {
		s.Known = []marks.Mark{*m}
	}
	e, err := trust.Gather(ctx, s)
	if err != nil {
		return nil, err
	}
	g.unanchored.Store(&e.Unanchored)
	g.recordConflicts(ctx, e.Conflicts)
	if g.dir.Config.Backup != "" {
		g.noteBackup(e.Backup)
	}
	if e.HasReadArchive && !g.memory.ArchiveRead && s.Head.Format >= 4 {
		g.remember(func(next *marks.Memory) { next.ArchiveRead = true })
	}
	for _, kind := range []marks.Kind{marks.Backup, marks.Archive} {
		if check, v := string(kind)+"_mark", e.JudgeUnread(kind); v.MayWrite() {
			g.problems.Clear(check)
		} else {
			g.problems.Raise(monitor.Problem{Check: check, Message: v.Reason, Remedy: v.Remedy})
		}
	}
	g.warnOfUnsetBackup()
	return e, nil
}

// noteBackup records the end of the node's backup, which becomes required once it has an entry.
func (g *Guard) noteBackup(end marks.Mark) {
	isRequired := g.memory.Backup == end.Location && !g.memory.BackupForgotten
	if g.backup.Store(&end); end.Seq > 0 && !isRequired {
		g.remember(func(next *marks.Memory) { next.Backup, next.BackupForgotten = end.Location, false })
	}
}

// warnOfUnsetBackup warns if the node has lost its backup setting, as it does when it is started
// without EFFECTD_BACKUP. The caller must hold g.mu.
func (g *Guard) warnOfUnsetBackup() {
	const check = "backup_unset"
	if c := g.dir.Config; c.Backup != "" || c.WithheldBackup() != "" || g.memory.Backup == "" || g.memory.BackupForgotten {
		g.problems.Clear(check)
		return
	}
	g.problems.Raise(monitor.Problem{Check: check, Warning: true, Message: fmt.Sprintf("the ledger has used the backup in %s, but this node has none; set \"backup\" or "+
		"EFFECTD_BACKUP and restart it, or, if this is intended, run: effectd ledger forget-mark backup --data %s", g.memory.Backup, words.ShellWord(g.dir.Home.Dir()))})
}

// Memory returns what the data directory records about the marks. The caller must not modify it.
func (g *Guard) Memory() *marks.Memory { return g.remembered.Load() }

// NoteRunning withdraws the assumption that this node has replaced the given one.
func (g *Guard) NoteRunning(node string) {
	if g.Memory().Replaced[node] == "" {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remember(func(next *marks.Memory) {
		next.Replaced = maps.Clone(next.Replaced)
		delete(next.Replaced, node)
	})
}

// remember changes the memory. If it cannot be saved, the next comparison repeats the change.
func (g *Guard) remember(change func(*marks.Memory)) {
	if err := g.saveMemory(change); err != nil {
		g.dir.Options.Logger.Error("cannot record the state of the marks in the data directory", "error", err)
	}
}

func (g *Guard) saveMemory(change func(*marks.Memory)) error {
	next := g.memory
	change(&next)
	err := next.Save(g.dir.Home.Dir())
	if err == nil {
		g.setMemory(next)
	}
	return err
}

func (g *Guard) setMemory(m marks.Memory) {
	g.memory = m
	g.remembered.Store(&m)
}

// recordConflicts makes conflicts last across restarts, and tells the other nodes about them.
func (g *Guard) recordConflicts(ctx context.Context, all []marks.Conflict) {
	if disputed, changed := marks.Dispute(g.memory.Disputed, all, ""); changed {
		g.remember(func(next *marks.Memory) { next.Disputed = disputed })
	}
	if g.peers == nil {
		return
	}
	if err := trust.PublishConflicts(ctx, g.js, *g.peers, all, g.dir.Name()); err != nil && ctx.Err() == nil {
		g.dir.Options.Logger.Error("cannot tell the other nodes that the log has gone backwards", "error", err)
	}
}

// beforeBackup returns an error unless the backup may be written. It also reports whether the
// backup ends in a history that the ledger has given up.
func (g *Guard) beforeBackup(ctx context.Context) (isSuperseded bool, err error) {
	c, err := g.check(ctx, true)
	if err != nil {
		return false, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	location := g.dir.Config.Backup
	var unread error
	if v := c.JudgeUnread(marks.Backup); !v.MayWrite() {
		unread = errors.New(v.Reason)
	}
	switch {
	case errors.Is(c.BackupErr, backupstore.ErrDamaged) && !objectstore.IsURL(location) && g.ledger.Distrusted() == "":
		// The writer reports the damage, with its remedy.
	case c.BackupErr != nil:
		return false, fmt.Errorf("%s cannot be read: %w", c.Backup, c.BackupErr)
	case c.Backup.Seq > 0 || g.memory.Backup != location:
	case objectstore.IsURL(location):
		return false, unread
	case !site.PathExists(location):
		return false, fmt.Errorf("the directory %s is missing, and effectd does not recreate it; %w", location,
			cmp.Or(unread, errors.New("mount it, or create it to start a new backup")))
	case !hasBackupFiles(location): // a single lost file is rewritten, but this may be a mount point
		return false, unread
	}
	return c.Supersedes(marks.Backup, location), nil
}

// replaceBackup calls a function that removes a backup of an older generation. No backup is required
// until the new one has an entry, so that an interruption does not make the next start wait.
func (g *Guard) replaceBackup(remove func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.saveMemory(func(next *marks.Memory) { next.BackupForgotten = true }); err != nil {
		return err
	}
	return remove()
}

// afterBackup advances the anchor to the end of the backup, because recover concludes from a backup
// that is ahead of the anchor that the anchor was rolled back.
func (g *Guard) afterBackup(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	end, err := trust.ReadBackupMark(ctx, g.dir.Config.Backup, g.dir.Home.LedgerID())
	if g.noteBackup(end); err != nil || end.Seq == 0 {
		return err
	}
	g.verdicts.noteBackup(end)
	g.problems.Clear(string(marks.Backup) + "_mark")
	if g.peers != nil {
		_ = marks.EditNotes(ctx, g.js, func(n *marks.Notes) { // the next backup tries again
			if n.Backup == "" || g.ledger.IsLeader() {
				n.Backup = end.Location
			}
		})
	}
	// A standby does not write to an object store, so the end may be one that it has not compared.
	r, err := marks.Compare(ctx, marks.Stream{Log: g.store.Log}, end)
	if err == nil && len(r.Contained) > 0 && g.ledger.Distrusted() == "" {
		_ = g.store.Mark(context.WithoutCancel(ctx), end.Seq, end.SHA256) // an unwritable anchor is reported separately
	}
	return err
}

// notifyOnce signals a channel that has a buffer of one, unless a signal is already pending.
func notifyOnce(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
