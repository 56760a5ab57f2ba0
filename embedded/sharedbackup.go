package embedded

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/objectstore"
)

// sharedBackupInterval is how often a node without a backup asks what has become of the ledger's.
const sharedBackupInterval = 2 * time.Second

// watchSharedBackup follows what the other nodes do with the ledger's backup, until ctx is canceled.
// It restarts this node once another has taken the original's backup, and warns if none writes one.
func (n *Node) watchSharedBackup(ctx context.Context) {
	c := n.dir.Config
	if c.Backup != "" && !c.IsRestored() {
		return
	}
	for wait.For(ctx, wait.UntilTick(sharedBackupInterval)) {
		switch notes, err := marks.ReadNotes(ctx, n.js); {
		case err != nil: // a stream that does not respond is reported separately
		case !c.IsRestored():
			n.reportStoppedBackup(notes.Backup)
		case notes.Original != nil && notes.Original.Taken:
			n.restart()
			return
		}
	}
}

func (n *Node) reportStoppedBackup(location string) {
	const check = "backup_stopped"
	if location == "" || n.marks.Memory().BackupForgotten || slices.ContainsFunc(n.peers.knownReports(), nodeReport.writesBackup) {
		n.monitor.Clear(check)
		return
	}
	n.monitor.Raise(monitor.Problem{Check: check, Warning: true, Message: "backups have stopped: the ledger has used the backup in " + location +
		", but no running node writes one; set \"backup\" on every node and restart them, or, if this is intended, run: " +
		trust.NewCommands(n.dir).Ledger("forget-mark", "backup")})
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

// awaitPeerBackups blocks until the backup of every running node contains the given entry. It uses
// the nodes' health reports, because [marks.Peers.Ask] leaves out a node that replies late.
func (n *Node) awaitPeerBackups(ctx context.Context, seq uint64) error {
	for began := time.Now(); n.peers != nil; {
		var err error
		for _, m := range marksOfReports(n.peers.refreshReports(ctx)) {
			if m.Kind == marks.Backup && m.Seq < seq && !objectstore.IsURL(m.Location) {
				err = fmt.Errorf("the entries have not been copied to %s yet", m)
			}
		}
		if err == nil || time.Since(began) > peerBackupTimeout {
			return err
		}
		if n.marks.RequestPeerBackups(); !wait.For(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}
