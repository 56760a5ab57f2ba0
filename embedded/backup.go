package embedded

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/keys"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/objectstore"
)

// backups runs this node's backup, and follows those of the other nodes.
type backups struct {
	dir       *site.Directory
	js        jetstream.JetStream
	ledger    *leadership.Authority
	marks     *safeguard.Guard
	keyring   *keys.Keeper
	problems  *monitor.Problems
	life      *lifetime
	peers     *peerHealth
	isSending func() bool

	current *safeguard.Backup // nil until it has been started, and if no backup is configured
}

// start starts to maintain the backup that the node's settings name.
func (b *backups) start(ctx context.Context) {
	c := b.dir.Config
	b.current = safeguard.NewBackup(b.marks, safeguard.BackupConfig{Location: c.Backup, Interval: time.Duration(c.BackupEvery), Started: time.Now(),
		FinalTimeout: cmp.Or(b.dir.Options.Private.FinalBackupTimeout, finalWriteTimeout), Keys: b.keyring})
	_ = os.Remove(site.NeedsBackupFile(b.dir.Home)) // it causes no warning while there is a backup
	b.keyring.SaveNewKeys(ctx, b.current)
	b.life.spawn(ctx, b.life.untilLastEntry(b.current.Run))
}

// generationWait limits how long the start of a node waits for a new generation of its backup. Its
// sends wait without a limit.
const generationWait = 5 * time.Second

// awaitGeneration delays the node's announcement, and with it the end of confirm-place, until
// the backup shows the gap.
func (b *backups) awaitGeneration(ctx context.Context) {
	written := make(chan struct{})
	b.life.spawn(ctx, func(ctx context.Context) { defer close(written); b.current.StartGeneration(ctx) })
	select {
	case <-written:
	case <-time.After(generationWait):
	}
}

// awaitsGeneration reports whether the node's first send waits for a new generation of its backup.
func (b *backups) awaitsGeneration() bool {
	return b.current.IsStartingGeneration() && !b.isSending() && !b.life.hasStoppedWork()
}

// isLeaderAwaitingGeneration reports whether the leader's sends wait for a new generation of its backup.
func (b *backups) isLeaderAwaitingGeneration() bool {
	if b.ledger.HasWriter() {
		return b.awaitsGeneration()
	}
	return slices.ContainsFunc(b.peers.knownReports(), func(r nodeReport) bool { return r.Leader && r.hasFinding(monitor.GenerationCheck) })
}

// describe adds the state of the backup to a view. The node stays ready while sends wait for a new
// generation, because its status and its answers must get through a load balancer.
func (b *backups) describe(v *monitor.View) {
	if b.current == nil {
		return
	}
	v.BackupLate, v.Backup = b.current.Failure()
	if v.Distrusted != "" {
		return
	}
	if b.awaitsGeneration() {
		v.Problems = append(v.Problems, monitor.Problem{Check: monitor.GenerationCheck, Message: "sends wait until the backup in " + b.dir.Config.Backup +
			" has a new generation, which stops any other copy of the ledger; they begin by themselves when that update ends, " +
			"but admitted effects can expire before then"})
	}
	v.Problems = append(v.Problems, b.current.DelayProblems()...)
}

func (b *backups) describeAbsence(v *monitor.View) {
	v.Problems = append(v.Problems, restoredProblems(b.dir)...)
}

// restoredProblems returns a warning if a restored ledger has no backup.
func restoredProblems(d *site.Directory) []monitor.Problem {
	var reason, remedy string
	switch {
	case d.Config.Backup != "":
		return nil
	case d.Config.IsRestored():
		remedy = trust.NewCommands(d).Ledger("confirm-place", "--take-backup")
		reason = "it does not write to the original's; once the original can no longer run, run " + remedy + "; " + home.TakeBackupWarning
	case site.PathExists(site.NeedsBackupFile(d.Home)):
		reason = fmt.Sprintf("its settings name none; set \"backup\" in %s and restart the node, or delete %s to run without one", d.Home.ConfigFile(), site.NeedsBackupFile(d.Home))
	default:
		return nil
	}
	return []monitor.Problem{{Check: "restored", Warning: true, Remedy: remedy, Message: "this copied or restored ledger has no backup, because " + reason}}
}

// hasTakenBackup reports whether the owner has handed the original's backup over to this restored
// ledger since the directory was opened.
func hasTakenBackup(d *site.Directory) bool {
	r, err := d.Home.Restoration()
	return d.Config.IsRestored() && err == nil && r == nil
}

// sharedBackupInterval is how often a node without a backup asks what has become of the ledger's.
const sharedBackupInterval = 2 * time.Second

// watchShared follows what the other nodes do with the ledger's backup, until ctx is canceled.
// It restarts this node once another has taken the original's backup, and warns if none writes one.
func (b *backups) watchShared(ctx context.Context) {
	c := b.dir.Config
	if c.Backup != "" && !c.IsRestored() {
		return
	}
	for wait.For(ctx, wait.UntilTick(sharedBackupInterval)) {
		switch notes, err := marks.ReadNotes(ctx, b.js); {
		case err != nil: // a stream that does not respond is reported separately
		case !c.IsRestored():
			b.reportStoppedBackup(notes.Backup)
		case notes.Original != nil && notes.Original.Taken:
			b.life.restart()
			return
		}
	}
}

func (b *backups) reportStoppedBackup(location string) {
	const check = "backup_stopped"
	if location == "" || b.marks.Memory().BackupForgotten || slices.ContainsFunc(b.peers.knownReports(), nodeReport.writesBackup) {
		b.problems.Clear(check)
		return
	}
	b.problems.Raise(monitor.Problem{Check: check, Warning: true, Message: "backups have stopped: the ledger has used the backup in " + location +
		", but no running node writes one; set \"backup\" on every node and restart them, or, if this is intended, run: " +
		trust.NewCommands(b.dir).Ledger("forget-mark", "backup")})
}

// writesBackup reports whether the node has a backup to write. Only the leader writes to object storage.
func (r nodeReport) writesBackup() bool {
	return slices.ContainsFunc(r.Marks, func(m marks.Mark) bool {
		isWriter := r.Leader || !objectstore.IsURL(m.Location)
		return m.Kind == marks.Backup && isWriter
	})
}

// peerBackupTimeout is how long a purge waits for the other nodes' backups before it reports them.
const peerBackupTimeout = 10 * time.Second

// awaitPeers blocks until the backup of every running node contains the given entry. It uses
// the nodes' health reports, because [marks.Peers.Ask] leaves out a node that replies late.
func (b *backups) awaitPeers(ctx context.Context, seq uint64) error {
	for began := time.Now(); b.peers != nil; {
		var err error
		for _, m := range marksOfReports(b.peers.refreshReports(ctx)) {
			if m.Kind == marks.Backup && m.Seq < seq && !objectstore.IsURL(m.Location) {
				err = fmt.Errorf("the entries have not been copied to %s yet", m)
			}
		}
		if err == nil || time.Since(began) > peerBackupTimeout {
			return err
		}
		if b.marks.RequestPeerBackups(); !wait.For(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// marksOfReports returns the marks in the health reports of other nodes.
func marksOfReports(reports []nodeReport) (all []marks.Mark) {
	for _, r := range reports {
		for _, m := range r.Marks {
			m.Node = r.Node
			all = append(all, m)
		}
	}
	return all
}
