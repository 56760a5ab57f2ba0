package embedded

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/site"
)

// startBackup starts to maintain the backup that the node's settings name.
func (n *Node) startBackup(ctx context.Context) {
	c := n.dir.Config
	n.backup = safeguard.NewBackup(n.marks, safeguard.BackupConfig{Location: c.Backup, Interval: time.Duration(c.BackupEvery), Started: time.Now(),
		FinalTimeout: cmp.Or(n.dir.Options.Private.FinalBackupTimeout, finalWriteTimeout), UpdateKeyring: n.keyring.update})
	_ = os.Remove(site.NeedsBackupFile(n.dir.Home)) // it causes no warning while there is a backup
	n.keyring.saveNewKeys(ctx, n.backup)
	n.spawn(ctx, n.untilLastEntry(n.backup.Run))
}

// generationWait limits how long the start of a node waits for a new generation of its backup. Its
// sends wait without a limit.
const generationWait = 5 * time.Second

// awaitBackupGeneration delays the node's announcement, and with it the end of confirm-place, until
// the backup shows the gap.
func (n *Node) awaitBackupGeneration(ctx context.Context) {
	written := make(chan struct{})
	n.spawn(ctx, func(ctx context.Context) { defer close(written); n.backup.StartGeneration(ctx) })
	select {
	case <-written:
	case <-time.After(generationWait):
	}
}

// awaitsBackupGeneration reports whether the node's first send waits for a new generation of its backup.
func (n *Node) awaitsBackupGeneration() bool {
	return n.backup.IsStartingGeneration() && !n.sending.effects.Active() && n.working.Err() == nil
}

// generationProblems returns a problem while sends wait for the backup. The node stays ready, because
// its status and its answers must get through a load balancer.
func (n *Node) generationProblems() []monitor.Problem {
	if !n.awaitsBackupGeneration() {
		return nil
	}
	return []monitor.Problem{{Check: monitor.GenerationCheck, Message: "sends wait until the backup in " + n.dir.Config.Backup +
		" has a new generation, which stops any other copy of the ledger; they begin by themselves when that update ends, " +
		"but admitted effects can expire before then"}}
}

// isLeaderAwaitingBackup reports whether the leader's sends wait for a new generation of its backup.
func (n *Node) isLeaderAwaitingBackup() bool {
	if n.ledger.HasWriter() {
		return n.awaitsBackupGeneration()
	}
	return slices.ContainsFunc(n.peerReports(), func(r nodeReport) bool { return r.Leader && r.hasFinding(monitor.GenerationCheck) })
}
