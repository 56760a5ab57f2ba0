package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// rollBackAnchor rolls back a node's anchor and backup, and deletes its projection. Only the file
// reached-N is then newer.
func (o *simOperator) rollBackAnchor(n *deployedNode) {
	for _, d := range []*disk{n.anchor, n.backup} {
		d.restore(o, d.snapshots[0], false)
	}
	testnode.Must(o, os.RemoveAll(n.OpenHome().ProjectionDir()))
}

// copyOfBackup returns the path of a copy of the log that is in a node's backup now.
func (o *simOperator) copyOfBackup(n *deployedNode) string {
	dir := filepath.Join(o.TempDir(), "copy")
	testnode.Must(o, os.CopyFS(dir, os.DirFS(n.backup.dir)))
	return filepath.Join(dir, "log.jsonl")
}

func (o *simOperator) recoverFrom(n *deployedNode, export string) (offline.Recovered, error) {
	return offline.Recover(o.Context(), offline.RecoverOptions{Options: n.Opts, From: "export", Entries: exportEntries(export)})
}

// A node that waits for its anchor reveals a rollback that happens while it runs.
func TestWaitingNodeRevealsLaterRollback(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	current, stale := o.nodes[0], o.nodes[1]
	current.backup.restore(o, current.backup.snapshots[0], false)
	o.unmount(current.anchor)
	o.wantDistrust(current, "the anchor is missing")
	o.rollBackStream()
	o.start(stale)
	testnode.Eventually(t, "the stale node stops", func() bool { return !stale.Node.Ready().Trusted })
	o.stopAll()
	o.wantDistrust(stale, "the data directory of node")
}

// A recovery that is refused because the stream has gone backwards stops the other nodes.
func TestRefusedRecoveryStopsEveryNode(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.rollBackStream()
	o.start(stale)
	if _, err := offline.Adopt(t.Context(), current.Opts, false); !errors.Is(err, offline.ErrIncomplete) || !errors.Is(err, offline.ErrConflictRecorded) {
		t.Errorf("recover = %v, want %v and %v", err, offline.ErrIncomplete, offline.ErrConflictRecorded)
	}
	testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
	o.stopAll()
	o.wantDistrust(stale, "the anchor of node")
}

// A recovery that is refused beside a healthy ledger does not disturb it.
func TestRefusedRecoveryLeavesHealthyLedgerAlone(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	o.start(o.nodes[1])
	if _, err := offline.Adopt(t.Context(), o.nodes[0].Opts, true); !errors.Is(err, offline.ErrLeaderRunning) || errors.Is(err, offline.ErrConflictRecorded) {
		t.Errorf("recover = %v, want only %v", err, offline.ErrLeaderRunning)
	}
	o.stopAll()
	o.work()
}

// The entries that a recovery has written to another store, as a drill does, do not stop the ledger.
func TestRefusedRecoveryFromOtherStoreLeavesLedgerAlone(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	n, strayed := o.nodes[0], o.nodes[1]
	useOriginalStore := o.takeSnapshot(o.stream)
	o.whileServerIsDown(func() { o.stream.lose(t) })
	_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: strayed.Opts, From: "export", AcceptLoss: true, Entries: exportEntries(o.copyOfBackup(n))})
	testnode.Must(t, err)
	useOriginalStore()
	if _, err := offline.Adopt(t.Context(), strayed.Opts, false); !errors.Is(err, offline.ErrIncomplete) || errors.Is(err, offline.ErrConflictRecorded) {
		t.Errorf("recover = %v, want only %v", err, offline.ErrIncomplete)
	}
	o.sendOn(n, false)
}

// A restore that waits for other nodes may be abandoned, so it keeps the evidence in reached-N.
func TestUnfinishedRestoreKeepsDirectoryMark(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	n := o.nodes[0]
	whole := o.copyOfBackup(n)
	o.rollBackAnchor(n)
	old := o.copyOfBackup(n)
	o.whileServerIsDown(func() { o.stream.lose(t) })
	if r, err := o.recoverFrom(n, whole); err != nil || r.Awaits == "" {
		t.Fatalf("recover from the whole log = %+v, %v, want it to wait for the other node", r, err)
	}
	o.whileServerIsDown(func() { o.stream.lose(t) })
	if _, err := o.recoverFrom(n, old); !errors.Is(err, offline.ErrIncomplete) {
		t.Errorf("recover from an old copy = %v, want %v", err, offline.ErrIncomplete)
	}
}

// The empty reached-N of an earlier release shows by its name that the stream has gone backwards.
func TestEmptyMarkerRevealsRollback(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	n := o.nodes[0]
	emptyMarker := func() {
		names, err := filepath.Glob(filepath.Join(n.Dir, "reached-*"))
		testnode.Must(t, errors.Join(err, os.Truncate(names[0], 0)))
	}
	emptyMarker()
	o.sendOn(n, false)
	emptyMarker()
	o.rollBackStream()
	o.rollBackAnchor(n)
	reason := o.wantDistrust(n, "the data directory has recorded")
	o.followOnce(n, reason)
	o.repair(true)
}

// A server that has only the outdated anchor's entry is not said to have a newer log than the copy.
func TestOldStreamIsNotReportedAsRestored(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	n := o.nodes[0]
	export := o.copyOfBackup(n)
	o.sendOn(n, false)
	if _, err := o.recoverFrom(n, export); !errors.Is(err, offline.ErrAlreadyRestored) {
		t.Errorf("recover beside the whole log = %v, want %v", err, offline.ErrAlreadyRestored)
	}
	o.rollBackStream()
	o.rollBackAnchor(n)
	if _, err := o.recoverFrom(n, export); !errors.Is(err, offline.ErrIncomplete) {
		t.Errorf("recover beside an older log = %v, want %v", err, offline.ErrIncomplete)
	}
}

// If an old copy has been put over a data directory, recover does not erase the file that shows it.
// Even a copy that has every entry is not provably complete, because the anchor is old.
func TestRecoverComparesDirectoryMark(t *testing.T) {
	o := newScriptedWorld(t, simLayout{})
	n := o.nodes[0]
	old, rollBack := o.copyOfBackup(n), o.takeSnapshot(n.data, n.backup)
	o.start(n)
	n.OpenTask("later", 1)
	o.stopAll()
	whole, reached := o.copyOfBackup(n), n.OpenHome().ReachedEntry()
	rollBack()
	testnode.Must(t, n.OpenHome().ReachEntry(reached))
	if _, err := o.recoverFrom(n, old); !errors.Is(err, offline.ErrIncomplete) || !strings.Contains(err.Error(), "the data directory") {
		t.Errorf("recover from an old copy = %v, want a refusal that names the data directory", err)
	}
	if r, err := o.recoverFrom(n, whole); err != nil || !r.Unconfirmed {
		t.Errorf("recover from the whole log = %+v, %v, want it to need a confirmation", r, err)
	}
}

func TestAdviceAllowsForLostAnchor(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{})
	n := o.nodes[0]
	o.rollBackStream()
	testnode.Must(t, os.RemoveAll(filepath.Join(n.Dir, "anchor")))
	o.followOnce(n, o.wantDistrust(n, "--export"))
	o.repair(true)
}
