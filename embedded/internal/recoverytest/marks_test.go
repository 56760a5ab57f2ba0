package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newRollbackWorld returns a stopped deployment with one snapshot of every disk. After the
// snapshot, only the first node has run, and it has sent another request.
func newRollbackWorld(t *testing.T, layout simLayout) *simOperator {
	t.Parallel()
	o := &simOperator{simWorld: newSimWorld(t, rand.New(rand.NewPCG(1, 0)), &situations{count: map[string]int{}}, layout)}
	o.work()
	o.start(o.nodes[0])
	o.sendNew()
	o.stopAll()
	return o
}

func (o *simOperator) rollBackStream() {
	o.whileServerIsDown(func() { o.stream.restore(o, o.stream.snapshots[0], false) })
}

// wantDistrust starts a node, and checks that its reason not to write contains each of the texts.
func (o *simOperator) wantDistrust(n *deployedNode, texts ...string) string {
	o.Helper()
	o.start(n)
	reason := n.Node.Ready().Reason
	for _, text := range texts {
		if !strings.Contains(reason, text) {
			o.failf("%s does not write because %q, want a reason with %q", n.data.name, reason, text)
		}
	}
	return reason
}

// awaitRestart waits until a node asks to be restarted, and restarts it.
func (o *simOperator) awaitRestart(n *deployedNode) {
	o.Helper()
	testnode.Receive(o, "the node stops waiting", n.Node.Done())
	o.stop(n)
	if o.start(n); !n.Node.Ready().Trusted {
		o.failf("want %s to be trusted after its restart", n.data.name)
	}
}

// A backup that is ahead stops the ledger even after the backup is gone. Restoring from it records a
// gap, because the anchor was rolled back too.
func TestBackupAheadOfLogIsDistrusted(t *testing.T) {
	o := newRollbackWorld(t, simLayout{})
	n := o.nodes[0]
	o.rollBackStream()
	reason := o.wantDistrust(n, "the backup in "+n.backup.dir, "effectd recover --data "+n.Dir+" --export "+filepath.Join(n.backup.dir, "log.jsonl"))
	o.stopAll()
	o.unmount(n.backup)
	_, err := trust.ForgetMark(n.Dir, "backup")
	testnode.Must(t, err)
	o.wantDistrust(n, "the backup in "+n.backup.dir)
	o.stopAll()
	o.mountAll()
	o.follow(n, reason)
	o.wantDistrust(n, "confirm-place")
	o.stopAll()
	o.repair(true)
}

// A damaged line at the end of the backup neither hides a rollback nor stops a healthy ledger.
func TestBackupWithDamagedEndIsStillAMark(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, isRolledBack := range map[string]bool{"rolled back": true, "healthy": false} {
		t.Run(name, func(t *testing.T) {
			o := newRollbackWorld(t, simLayout{})
			n := o.nodes[0]
			if isRolledBack {
				o.rollBackStream()
			}
			file := filepath.Join(n.backup.dir, "log.jsonl")
			text, err := os.ReadFile(file)
			testnode.Must(t, err)
			testnode.Must(t, os.WriteFile(file, append(text, "garbage\n"...), 0o600))
			if isRolledBack {
				o.wantDistrust(n, "the backup in "+n.backup.dir+" has recorded")
				o.stopAll()
				return
			}
			o.start(n)
			if ready := n.Node.Ready(); !ready.Trusted {
				t.Errorf("the node does not write because %q, want it to be trusted", ready.Reason)
			}
			o.stopAll()
		})
	}
}

// After a loss has been accepted, the old backup is kept, and proves nothing any more.
func TestBackupOfOlderGenerationIsSetAside(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{})
	n := o.nodes[0]
	o.rollBackStream()
	o.runRecover(n, []string{"--accept-loss"})
	o.repair(true)
	o.work()
	if kept, _ := filepath.Glob(filepath.Join(n.backup.dir, "before-*", "log.jsonl")); len(kept) != 1 || !n.backup.sends[o.requests[0]] {
		t.Errorf("old backups = %v, new backup has %v, want one old backup and a new one with %v", kept, n.backup.sends, o.requests)
	}
}

func TestDataDirectoryRemembersItsAnchor(t *testing.T) {
	o := newRollbackWorld(t, simLayout{hasAnchorDisk: true})
	n := o.nodes[0]
	o.rollBackStream()
	n.backup.restore(t, n.backup.snapshots[0], false)
	n.Opts.Anchor = ""
	o.wantDistrust(n, "the anchor has recorded")
	copied := filepath.Join(t.TempDir(), "copy")
	o.stopAll()
	testnode.Must(t, os.CopyFS(copied, os.DirFS(n.Dir)))
	if got, want := (&testnode.Fixture{TB: t, Dir: copied}).OpenHome().AnchorDir(), filepath.Join(copied, "anchor"); got != want {
		t.Errorf("the anchor of a copy is in %s, want %s", got, want)
	}
}

// A node waits for a required mark until the mark appears or is forgotten, and never writes below
// a mount point.
func TestNodeWaitsForRequiredMarks(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{hasAnchorDisk: true})
	n := o.nodes[0]
	for _, d := range []*disk{n.anchor, n.backup} {
		o.unmount(d)
		o.wantDistrust(n, d.dir)
		o.mountAll()
		o.awaitRestart(n)
		o.stopAll()
	}
	testnode.Must(t, os.RemoveAll(n.backup.dir))
	o.wantDistrust(n, "effectd ledger forget-mark backup")
	if troubles := n.Status().Troubles; !strings.Contains(strings.Join(troubles, "\n"), n.backup.dir) {
		t.Errorf("troubles = %q, want one about %s", troubles, n.backup.dir)
	}
	_, err := trust.ForgetMark(n.Dir, "backup")
	testnode.Must(t, err)
	o.awaitRestart(n)
	o.sendNew()
	testnode.Eventually(t, "the status lists every mark", func() bool {
		return slices.EqualFunc(n.Status().Marks, []string{"anchor", "backup", "feed", "heads"}, func(m wire.MarkStatus, name string) bool { return m.Name == name })
	})
	o.stopAll()
	if got := testnode.CountEvents(n.ReadStoredLog(), events.TypeMarkForgotten, ""); got != 1 {
		t.Errorf("the log has %d mark-forgotten events, want 1", got)
	}
	if _, err := os.Stat(n.backup.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("stat of the backup's directory = %v, want it not to be recreated", err)
	}
}

// One node's evidence stops a stale leader, a new node, and every later start. A loss that one node
// accepts is in the log at once, so the stale node waits until it is confirmed.
func TestRolledBackStreamStopsEveryNode(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.rollBackStream()
	o.start(stale)
	if _, err := offline.Adopt(t.Context(), current.Opts, true); !errors.Is(err, offline.ErrLeaderRunning) {
		t.Errorf("recover beside a leader = %v, want %v", err, offline.ErrLeaderRunning)
	}
	o.wantDistrust(current, "has recorded entry", "effectd recover")
	testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
	o.stopAll()
	if err := o.join(); err == nil || !strings.Contains(err.Error(), "effectd recover") {
		t.Errorf("join = %v, want a refusal that names recover", err)
	}
	o.wantDistrust(stale, current.backup.dir)
	o.stopAll()
	o.runRecover(current, []string{"--accept-loss"})
	o.wantDistrust(stale, "confirm-place")
	o.confirm(current)
	o.start(current)
	o.awaitRestart(stale)
	o.repeatRequests()
}

// If the anchor and the backup are rolled back with the stream, only the projection knows of a send.
func TestProjectionWithLostSendStopsEveryNode(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.rollBackStream()
	for _, d := range []*disk{current.anchor, current.backup} {
		d.restore(o, d.snapshots[0], false)
	}
	testnode.Must(t, current.OpenHome().Reach(1))
	o.start(stale)
	o.wantDistrust(current, "the projection", "effectd recover")
	testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
	o.stopAll()
	testnode.Must(t, os.RemoveAll(current.OpenHome().ProjectionDir()))
	reason := o.wantDistrust(current, "the projection", "effectd recover")
	o.stopAll()
	o.protectEverything()
	o.follow(current, reason)
	o.repair(true)
}

// The anchor that a node borrows in place of a lost one says nothing about the node's own sends.
func TestBorrowedAnchorDoesNotHideLostSend(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.rollBackStream()
	current.backup.restore(o, current.backup.snapshots[0], false)
	testnode.Must(t, os.RemoveAll(filepath.Join(current.Dir, "anchor")))
	o.start(stale)
	for range 4 {
		o.sendNew()
	}
	o.wantDistrust(current, "the projection", "effectd recover")
	testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
}

// A node that cannot start without its anchor still knows of its sends.
func TestMissingAnchorDoesNotHideLostSend(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.rollBackStream()
	current.backup.restore(o, current.backup.snapshots[0], false)
	o.unmount(current.anchor)
	o.start(stale)
	o.wantDistrust(current, "the projection", "mount it at "+current.anchor.dir, "effectd recover")
	testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
}

// After a crash the projection is outdated, so only the data directory's own mark knows of a send.
func TestOutdatedProjectionDoesNotHideLostSend(t *testing.T) {
	tiertest.System(t)
	for _, hasAnchorDisk := range []bool{false, true} {
		t.Run(fmt.Sprint("anchor disk ", hasAnchorDisk), func(t *testing.T) {
			o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: hasAnchorDisk})
			current, stale := o.nodes[0], o.nodes[1]
			o.rollBackStream()
			current.backup.restore(o, current.backup.snapshots[0], false)
			testnode.Must(t, errors.Join(os.RemoveAll(current.OpenHome().ProjectionDir()), os.RemoveAll(filepath.Join(current.Dir, "anchor"))))
			if hasAnchorDisk {
				testnode.Must(t, os.Remove(filepath.Join(current.anchor.dir, "anchor")))
			}
			o.start(stale)
			for range 4 {
				o.sendNew()
			}
			if _, err := offline.Adopt(t.Context(), current.Opts, false); err == nil || !strings.Contains(err.Error(), "the data directory") {
				t.Errorf("replacing the anchor = %v, want a refusal that names the data directory", err)
			}
			reason := o.wantDistrust(current, "the data directory", "effectd recover")
			testnode.Eventually(t, "the stale leader stops", func() bool { return !stale.Node.Ready().Trusted })
			o.protectEverything()
			o.followOnce(current, reason)
			o.repair(true)
		})
	}
}

// A projection that has lost only decisions may be deleted, unless another mark is ahead too.
func TestProjectionWithoutLostSendMayBeDeleted(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	o.work()
	n := o.nodes[0]
	o.start(n)
	n.OpenTask("lost", 1)
	o.stopAll()
	o.whileServerIsDown(func() {
		for _, d := range []*disk{o.stream, n.anchor, n.backup} {
			d.restore(o, d.snapshots[1], false)
		}
	})
	testnode.Must(t, n.OpenHome().Reach(1))
	o.wantDistrust(n, "the projection", "effectd recover")
	o.stopAll()
	testnode.Must(t, os.RemoveAll(n.OpenHome().ProjectionDir()))
	o.work()
}

// A restored log is complete only after every node has compared it with its anchor.
func TestRestoreWaitsForEveryNode(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true})
	current, stale := o.nodes[0], o.nodes[1]
	o.whileServerIsDown(func() { o.stream.lose(t) })
	restore := func(n *deployedNode) offline.Recovered {
		return o.runRecover(n, []string{"--export", filepath.Join(n.backup.dir, "log.jsonl")})
	}
	if r := restore(stale); r.Awaits == "" {
		t.Fatalf("recover on the stale node = %+v, want it to wait for the other node", r)
	}
	o.wantDistrust(stale, "run recover on each of them")
	if err := o.join(); err == nil {
		t.Error("join succeeds, want it refused during the restore")
	}
	if r := restore(current); r.Awaits != "" || r.Unconfirmed {
		t.Fatalf("recover on the last node = %+v, want a complete ledger", r)
	}
	o.awaitRestart(stale)
	o.protectEverything()
	o.repeatRequests()
	o.sendNew()
}

// A lost anchor is replaced without a gap while another node leads. Only an anchor on its own disk,
// which may be unmounted, needs the operator.
func TestLeaderVouchesForLostAnchor(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasAnchorDisk: true})
	apart, inside := o.nodes[0], o.nodes[1]
	testnode.Must(t, os.RemoveAll(filepath.Join(inside.Dir, "anchor")))
	o.wantDistrust(inside, "never put an older anchor")
	o.stop(inside)
	o.start(apart)
	o.start(inside)
	o.stop(apart)
	o.sendNew()
	apart.anchor.lose(t)
	reason := o.wantDistrust(apart, "never put an older anchor")
	o.stop(apart)
	o.follow(apart, reason)
	if o.start(apart); !apart.Node.Ready().Trusted || o.hadGap {
		o.failf("want the standby to be trusted without a gap")
	}
}

// A purge makes every running node's backup catch up, and waits for one that cannot.
func TestPurgeWaitsForStandbysBackup(t *testing.T) {
	tiertest.System(t)
	o := newRollbackWorld(t, simLayout{isExternal: true, hasArchive: true})
	leader, standby := o.nodes[0], o.nodes[1]
	o.start(leader)
	o.start(standby)
	o.sendNew()
	a := &archivingFixture{Fixture: leader.Fixture}
	archived := a.archiveAll().Archived
	text, err := os.ReadFile(filepath.Join(standby.backup.dir, "log.jsonl"))
	if got := uint64(strings.Count(string(text), "\n")); err != nil || got < archived {
		t.Errorf("the standby's backup has %d entries (%v), want the %d that were purged", got, err, archived)
	}
}

// Restarts and failovers under load never look like a rollback, although every node keeps comparing
// the log with marks that move.
func TestRestartsUnderLoadCauseNoDistrust(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	rng := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	w := newSimWorld(t, rng, &situations{count: map[string]int{}}, simLayout{isExternal: true, hasArchive: true})
	w.stopAll()
	for _, n := range w.nodes {
		n.WriteFile("effectd.yaml", fmt.Sprintf("replicas: 1\nbackup: %s\nbackup_every: 50ms\narchive: {dir: %s, keep: 1s}\n", n.backup.dir, w.archive.dir))
		w.start(n)
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var requests atomic.Int64
	producer := testnode.Dial(t, w.server.Server.ClientURL(), w.keys, "producer")
	for range 2 {
		load.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				within, cancel := context.WithTimeout(ctx, time.Second)
				// Requests fail while the leader changes, and the service counts the ones that matter.
				_, _ = producer.Submit(within, wire.SubmitRequest{PrepareRequest: newAccountCharge("r", fmt.Sprint(requests.Add(1)/2)), Wait: wire.WaitTerminal})
				cancel()
			}
		})
	}
	for range tiertest.Pick(0, 6, 200) {
		switch n := w.nodes[rng.IntN(len(w.nodes))]; rng.IntN(4) {
		case 0:
			testnode.Must(t, n.Node.TakeOver(t.Context()))
		case 1:
			w.stopAll()
		default:
			w.stop(n)
		}
		for _, n := range w.nodes {
			if w.start(n); !n.Node.Ready().Trusted {
				w.failf("%s distrusts a ledger to which nothing happened: %s", n.data.name, n.Node.Ready().Reason)
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.sends) == 0 {
		t.Error("nothing was sent, want load")
	}
	for request, n := range w.sends {
		if n > 1 {
			t.Errorf("request %s was sent %d times, want once", request, n)
		}
	}
}
