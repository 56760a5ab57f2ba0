package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
)

// A markGuard compares a node's log with its marks: at the start, before every backup, and when
// another node asks for it (invariant M14).
type markGuard struct {
	dir      *site.Directory
	store    *store
	js       jetstream.JetStream
	peers    *marks.Peers // nil if the server is embedded
	problems *monitor.Problems
	archive  *trust.ArchiveMarkReader

	withheldBackup trust.OwnershipCheck
	unanchored     atomic.Pointer[[]marks.Mark] // see [markGuard.unanchoredMarks]

	compareNow chan struct{}
	backUpNow  chan struct{}
	// backup is the end of this node's backup when it was last read, or nil if there is none.
	backup atomic.Pointer[marks.Mark]
	// foreign is an entry that another writer has stored in the backup, or nil. It need not be the
	// backup's end.
	foreign atomic.Pointer[marks.Mark]
	// archived is the end of the archive when it was last read, or nil if there is none.
	archived atomic.Pointer[marks.Mark]
	// These fields mirror the memory, so that a takeover or an archiving pass never waits for a
	// comparison.
	hasUnlogged      atomic.Bool
	archiveForgotten atomic.Uint64

	mu     sync.Mutex // serializes comparisons, and guards memory
	memory marks.Memory
}

func (n *Node) newMarkGuard() (g *markGuard, err error) {
	d := n.dir
	g = &markGuard{dir: d, store: n.store, js: n.js, problems: &n.monitor.Problems, compareNow: make(chan struct{}, 1), backUpNow: make(chan struct{}, 1),
		archive: trust.NewArchiveMarkReader(d), withheldBackup: trust.OwnershipCheck{Entry: d.Config.RestoredEntry()}}
	if n.connections.IsShared() {
		g.peers = &marks.Peers{Conn: n.connections.Ledger, Ledger: d.Home.LedgerID()}
	}
	if g.memory, err = marks.LoadMemory(d.Home.Dir()); err != nil {
		return nil, err
	}
	g.setMemory(g.memory)
	return g, g.acceptForgetRequests()
}

// A comparison is the result of comparing the log with the marks that a node could reach.
type comparison struct {
	marks.Result
	backup marks.Mark
	// unread explains, for each required mark that could not be read, why and what to do.
	unread         map[marks.Kind]error
	backupErr      error // why the backup could not be read, even if it is not required
	restore        *marks.Restore
	hasTrustedPeer bool
	isPartial      bool // the feed or the signed heads did not reply
	// lostDecisions is the conflict of a projection whose sends are all in the log. It is not recorded.
	lostDecisions []marks.Conflict
}

// markTimeout limits how long a comparison waits for the feed and the signed heads.
const markTimeout = 3 * time.Second

// compare reads the marks and then compares the log with them. It leaves out the running nodes, the
// feed and the signed heads unless `everything` is set. Conflicts are recorded before it returns.
func (g *markGuard) compare(ctx context.Context, everything bool) (c comparison, err error) {
	var remote []marks.Mark
	if everything {
		if remote, err = g.readRemoteMarks(ctx, &c); err != nil {
			return c, err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	status, err := g.store.log.Status(ctx)
	if err != nil {
		return c, err
	}
	head := g.store.projection.State().Head()
	history := marks.Stream{Log: g.store.log, Known: head}
	all := slices.Concat(g.readOwnMarks(ctx, head, &c), remote, g.memory.Disputed)
	archived, err := g.readArchive(ctx, history, status, &c)
	if err != nil {
		return c, err
	}
	if all = append(all, archived); g.peers != nil {
		notes, err := marks.ReadNotes(ctx, g.js)
		if err != nil {
			return c, err
		}
		if all = append(all, notes.Disputed...); notes.Restore != nil && notes.Restore.Store == status.Fingerprint(g.dir.Home.LedgerID()) {
			c.restore = notes.Restore
		}
	}
	if c.Result, err = marks.Compare(ctx, history, all...); err != nil {
		return c, err
	}
	if len(c.Conflicts) == 0 {
		if err := g.compareUnanchored(ctx, history, &c); err != nil {
			return c, err
		}
	}
	g.recordConflicts(ctx, c.Conflicts)
	for _, kind := range []marks.Kind{marks.Backup, marks.Archive} {
		if check := string(kind) + "_mark"; c.unread[kind] == nil {
			g.problems.Clear(check)
		} else {
			g.problems.Raise(monitor.Problem{Check: check, Message: c.unread[kind].Error()})
		}
	}
	g.warnOfUnsetBackup()
	return c, nil
}

// warnOfUnsetBackup warns if the node has lost its backup setting, as it does when it is started
// without EFFECTD_BACKUP. The caller must hold g.mu.
func (g *markGuard) warnOfUnsetBackup() {
	const check = "backup_unset"
	if c := g.dir.Config; c.Backup != "" || c.WithheldBackup() != "" || g.memory.Backup == "" || g.memory.BackupForgotten {
		g.problems.Clear(check)
		return
	}
	g.problems.Raise(monitor.Problem{Check: check, Warning: true, Message: fmt.Sprintf("the ledger has used the backup in %s, but this node has none; set \"backup\" or "+
		"EFFECTD_BACKUP and restart it, or, if this is intended, run: effectd ledger forget-mark backup --data %s", g.memory.Backup, words.ShellWord(g.dir.Home.Dir()))})
}

func (g *markGuard) readRemoteMarks(ctx context.Context, c *comparison) (all []marks.Mark, err error) {
	if g.peers != nil {
		peers, err := g.askOthers(ctx)
		if err != nil {
			return nil, err
		}
		all, c.hasTrustedPeer = trust.MarksOfPeers(peers)
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	published, err := trust.ReadStreamMarks(ctx, g.js, g.dir.Home.LedgerID())
	c.isPartial = err != nil
	return append(all, published...), nil
}

func (g *markGuard) askOthers(ctx context.Context) ([]marks.Peer, error) {
	peers, err := g.peers.Ask(ctx)
	return slices.DeleteFunc(peers, func(p marks.Peer) bool { return p.Node == g.dir.Name() }), err
}

// readOwnMarks returns the node's anchor and backup, and the ones that it used before.
func (g *markGuard) readOwnMarks(ctx context.Context, head aggregate.Head, c *comparison) []marks.Mark {
	d := g.dir
	all := append(trust.ReadFormerMarks(ctx, d, g.memory), g.store.anchorMark())
	c.unread = map[marks.Kind]error{}
	if d.Config.Backup == "" {
		c.backup = trust.ReadWithheldBackup(ctx, d, &g.withheldBackup)
		return append(all, c.backup)
	}
	c.backup, c.backupErr = g.readBackup(ctx)
	// A location that this node has not used yet may be another name of one that the ledger has used.
	mayBeUsed := c.backupErr != nil && head.Format >= 4 && !g.memory.BackupForgotten && (g.memory.Backup != "" || d.Home.Joined())
	if c.backup.Seq == 0 && (mayBeUsed || g.memory.RequiresBackup(d.Config.Backup, head)) {
		c.unread[marks.Backup] = trust.NewUnreadMarkError(d, c.backup, c.backupErr)
	}
	if m := g.foreign.Load(); m != nil {
		all = append(all, *m)
	}
	return append(all, c.backup)
}

// readBackup reads the end of the node's backup, which becomes required once it has an entry.
func (g *markGuard) readBackup(ctx context.Context) (marks.Mark, error) {
	m, err := trust.ReadBackupMark(ctx, g.dir.Config.Backup, g.dir.Home.LedgerID())
	if g.backup.Store(&m); m.Seq > 0 && (g.memory.Backup != m.Location || g.memory.BackupForgotten) {
		g.remember(func(next *marks.Memory) { next.Backup, next.BackupForgotten = m.Location, false })
	}
	return m, err
}

// readArchive returns the end of the archive, unless the stream itself proves that the log extends
// beyond it.
func (g *markGuard) readArchive(ctx context.Context, history marks.Stream, stream eventlog.Status, c *comparison) (marks.Mark, error) {
	head := history.Known
	end, err := g.archive.Read(head, stream.FirstSeq)
	switch {
	case err != nil && g.memory.RequiresArchive(head):
		c.unread[marks.Archive] = trust.NewUnreadMarkError(g.dir, end.Mark, err)
	case err == nil && end.Location != "" && g.archive.Withheld == nil && stream.Purgeable && !g.memory.ArchiveRead && head.Format >= 4:
		g.remember(func(next *marks.Memory) { next.ArchiveRead = true })
	}
	if !end.IsUnverified {
		return end.Mark, nil
	}
	// Such a manifest is either foreign or proof of a rollback, and only the key can tell which.
	r, err := marks.Compare(ctx, history, end.Mark)
	if len(r.Conflicts) > 0 {
		c.unread[marks.Archive] = fmt.Errorf("%s has a manifest that does not match the log, and this node cannot check its signature; "+
			"copy %s from the node where you ran effectd init", end.Mark, g.dir.Home.HeadKeyFile())
	}
	return marks.Mark{}, err
}

// remember changes the memory. If it cannot be saved, the next comparison repeats the change.
func (g *markGuard) remember(change func(*marks.Memory)) {
	if err := g.saveMemory(change); err != nil {
		g.dir.Options.Logger.Error("cannot record the state of the marks in the data directory", "error", err)
	}
}

func (g *markGuard) saveMemory(change func(*marks.Memory)) error {
	next := g.memory
	change(&next)
	err := next.Save(g.dir.Home.Dir())
	if err == nil {
		g.setMemory(next)
	}
	return err
}

func (g *markGuard) setMemory(m marks.Memory) {
	g.memory = m
	g.hasUnlogged.Store(len(m.Unlogged) > 0)
	g.archiveForgotten.Store(m.ArchiveForgotten)
}

// recordConflicts makes conflicts last across restarts, and tells the other nodes about them.
func (g *markGuard) recordConflicts(ctx context.Context, all []marks.Conflict) {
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

// distrustOf returns the distrust that a comparison causes, with the next step, or nil.
func (g *markGuard) distrustOf(ctx context.Context, c *comparison) error {
	if len(c.Conflicts) == 0 {
		return nil
	}
	advice := g.adviseRecovery(ctx, c.Conflicts, c.backup)
	if g.store.anchor == nil && g.store.isAnchorMissing {
		advice = fmt.Sprintf("the anchor is missing too, so if its disk is not mounted, mount it at %s and see ledger status; if it is lost, %s", site.AnchorDir(g.dir.Options, g.dir.Home), advice)
	}
	return fmt.Errorf("%w; %s", trust.NewConflictError("log", c.Conflicts), advice)
}

func (g *markGuard) adviseRecovery(ctx context.Context, conflicts []marks.Conflict, backup marks.Mark) string {
	own := []marks.Mark{g.store.anchorMark(), trust.ProjectionMark(g.store.projection.State().Head()), trust.ReadDirectoryMark(g.dir)}
	if g.store.log == nil {
		return trust.AdviseRecovery(ctx, g.dir, nil, conflicts, backup, own...)
	}
	return trust.AdviseRecovery(ctx, g.dir, g.store.log, conflicts, backup, own...)
}

// waitReason returns why a node that has just started must wait although no mark conflicts with the
// log, or nil.
func (g *markGuard) waitReason(c *comparison) error {
	if c.restore != nil {
		return fmt.Errorf("the log is being restored, and has not been compared with the anchor of every node; stop the nodes, and "+
			"run recover on each of them, adding --accept-loss only if a node is permanently lost: %s", trust.RecoverCommand(g.dir))
	}
	if c.hasTrustedPeer {
		return nil
	}
	return cmp.Or(c.unread[marks.Backup], c.unread[marks.Archive])
}

// checkAtStart compares the log with every mark before the node first writes or sends. The argument
// is the distrust that opening the store has caused, if any. The result `distrust` replaces it, and
// `wait` is a reason not to write that can pass by itself.
func (g *markGuard) checkAtStart(ctx context.Context, found error) (distrust, wait, fatal error) {
	if g.noteStartMarks(); errors.Is(found, events.ErrNewer) {
		return found, nil, nil
	}
	if g.store.log == nil {
		return g.adviseIfStreamIsMissing(ctx, found), nil, nil
	}
	began := time.Now()
	c, err := g.compare(ctx, true)
	g.dir.Options.Logger.Debug("compared the log with its marks", "took", time.Since(began))
	if c.isPartial {
		notifyOnce(g.compareNow)
	}
	switch {
	case err != nil && (found != nil || errors.Is(err, eventlog.ErrUntrusted)):
		return cmp.Or(found, err), nil, nil
	case err != nil:
		return nil, nil, fmt.Errorf("compare the log with its marks: %w", err)
	case errors.Is(found, trust.ErrStreamRecreated) && len(c.Conflicts) == 0 && g.peers != nil:
		return fmt.Errorf("%w; if the log was restored, stop the node and run: %s", found, trust.RecoverCommand(g.dir)), nil, nil
	case errors.Is(found, trust.ErrStreamRecreated):
		return fmt.Errorf("%w; %s", found, g.adviseRecovery(ctx, c.Conflicts, c.backup)), nil, nil
	case len(c.Conflicts) > 0:
		return g.distrustOf(ctx, &c), nil, nil
	case len(c.lostDecisions) > 0:
		c.Conflicts = c.lostDecisions
		return g.distrustOf(ctx, &c), nil, nil
	case g.store.anchor == nil && found != nil:
		return fmt.Errorf("%w; if its disk is not mounted, mount it at %s; never put an older anchor there; if the anchor is lost, stop the node and run: %s",
			found, site.AnchorDir(g.dir.Options, g.dir.Home), g.recoverAnchorCommand(&c)), nil, nil
	case found != nil:
		return found, nil, nil
	}
	return nil, g.waitReason(&c), nil
}

// adviseIfStreamIsMissing adds the command that restores from the backup to the distrust of a log
// whose stream does not exist.
func (g *markGuard) adviseIfStreamIsMissing(ctx context.Context, found error) error {
	if _, err := g.js.Stream(ctx, wire.LogStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return found
	}
	backup := trust.ReadOwnBackup(ctx, g.dir)
	if backup.Seq == 0 {
		return found
	}
	return fmt.Errorf("%w; %s has recorded entry %d; if the store is lost, %s", found, backup, backup.Seq,
		g.adviseRecovery(ctx, []marks.Conflict{{Mark: backup, Ahead: true}}, backup))
}

// recoverAnchorCommand returns the command that replaces a lost anchor.
func (g *markGuard) recoverAnchorCommand(c *comparison) string {
	if c.hasTrustedPeer {
		return trust.RecoverCommand(g.dir)
	}
	return trust.RecoverCommand(g.dir, "--accept-loss")
}

// check compares the log of a running node with its marks, and distrusts the log if they conflict.
// It returns that distrust, or the error that prevented the comparison.
func (g *markGuard) check(ctx context.Context, everything bool) (comparison, error) {
	c, err := g.compare(ctx, everything)
	if err != nil {
		return c, err
	}
	if err = g.distrustOf(ctx, &c); err != nil {
		g.store.ledger.Distrust(err.Error())
	}
	return c, err
}

// beforeBackup returns an error unless the backup may be written. It also reports whether the
// backup ends in a history that the ledger has given up.
func (g *markGuard) beforeBackup(ctx context.Context) (isSuperseded bool, err error) {
	c, err := g.check(ctx, true)
	if err != nil {
		return false, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	location := g.dir.Config.Backup
	switch {
	case errors.Is(c.backupErr, backupstore.ErrDamaged) && !objectstore.IsURL(location) && g.store.ledger.Distrusted() == "":
		// The writer reports the damage, with its remedy.
	case c.backupErr != nil:
		return false, fmt.Errorf("%s cannot be read: %w", c.backup, c.backupErr)
	case c.backup.Seq > 0 || g.memory.Backup != location:
	case objectstore.IsURL(location):
		return false, c.unread[marks.Backup]
	case !site.PathExists(location):
		return false, fmt.Errorf("the directory %s is missing, and effectd does not recreate it; %w", location,
			cmp.Or(c.unread[marks.Backup], errors.New("mount it, or create it to start a new backup")))
	case !hasBackupFiles(location): // a single lost file is rewritten, but this may be a mount point
		return false, c.unread[marks.Backup]
	}
	return c.Supersedes(marks.Backup, location), nil
}

// replaceBackup calls a function that removes a backup of an older generation. No backup is required
// until the new one has an entry, so that an interruption does not make the next start wait.
func (g *markGuard) replaceBackup(remove func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.saveMemory(func(next *marks.Memory) { next.BackupForgotten = true }); err != nil {
		return err
	}
	return remove()
}

// afterBackup advances the anchor to the end of the backup, because recover concludes from a backup
// that is ahead of the anchor that the anchor was rolled back.
func (g *markGuard) afterBackup(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	end, err := g.readBackup(ctx)
	if err != nil || end.Seq == 0 {
		return err
	}
	g.problems.Clear(string(marks.Backup) + "_mark")
	if g.peers != nil && g.store.ledger.IsLeader() && g.store.projection.State().Format() >= 4 {
		_ = marks.EditNotes(ctx, g.js, func(n *marks.Notes) { n.Backup = end.Location }) // the next backup tries again
	}
	// A standby does not write to an object store, so the end may be one that it has not compared.
	r, err := marks.Compare(ctx, marks.Stream{Log: g.store.log}, end)
	if err == nil && len(r.Contained) > 0 && g.store.ledger.Distrusted() == "" {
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
