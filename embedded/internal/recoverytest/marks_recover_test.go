package recoverytest

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newScriptedWorld returns a stopped deployment that has sent one request.
func newScriptedWorld(t *testing.T, layout simLayout) *simOperator {
	t.Parallel()
	o := &simOperator{simWorld: newSimWorld(t, rand.New(rand.NewPCG(1, 0)), &situations{count: map[string]int{}}, layout)}
	o.sendOn(o.nodes[0], false)
	return o
}

// sendOn runs a node for one new request, and archives the whole log if asked to.
func (o *simOperator) sendOn(n *deployedNode, archives bool) {
	o.start(n)
	if o.sendNew(); archives {
		(&archivingFixture{Fixture: n.Fixture}).archiveAll()
	}
	o.stopAll()
}

// takeSnapshot returns a function that rolls the disks back to their current state.
func (o *simOperator) takeSnapshot(disks ...*disk) (rollBack func()) {
	var taken []diskSnapshot
	o.whileServerIsDown(func() {
		for _, d := range disks {
			d.snapshot(o, o.requested)
			taken = append(taken, d.snapshots[len(d.snapshots)-1])
		}
	})
	return func() {
		o.whileServerIsDown(func() {
			for i, d := range disks {
				d.restore(o, taken[i], false)
			}
		})
	}
}

func (o *simOperator) acceptLossAndAllow(n *deployedNode) {
	o.runRecover(n, []string{"--accept-loss"})
	o.confirm(n, "charge")
}

// followOnce runs the recover command in a message, which must succeed as it is printed.
func (o *simOperator) followOnce(n *deployedNode, message string) {
	o.Helper()
	o.stopAll()
	count := func() int { return o.seen.count["recover"] + o.seen.count["accept the loss"] }
	before := count()
	if o.follow(n, message); count() != before+1 {
		o.failf("want the printed command to succeed")
	}
}

// A restored ledger that took over the backup and the archive recognizes each of them as its own,
// even if its directory is rolled back to the time when they were the original's.
func TestRestoredLedgerRecognizesItsOwnMarks(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{hasArchive: true})
	n := o.restoreNode(o.nodes[0])
	o.nodes, o.stream = []*deployedNode{n}, n.data
	unconfirmed := o.takeSnapshot(n.data)
	o.confirm(n, "charge")
	o.sendOn(n, false)
	withheld := o.takeSnapshot(n.data)
	o.takeBackup()
	o.sendOn(n, true)
	for _, rollBack := range []func(){unconfirmed, withheld} {
		rollBack()
		o.unmount(n.backup)
		o.wantDistrust(n, "the archive in "+o.archive.dir)
		o.stopAll()
		o.mountAll()
	}
	withheld()
	o.unmount(o.archive)
	reason := o.wantDistrust(n, "the backup in "+n.backup.dir, "--export")
	o.mountAll()
	o.followOnce(n, reason)
	if !hasRequest(o.readLog(n), o.requests[2]) {
		t.Errorf("the recovered log lacks %s, want it restored from the backup", o.requests[2])
	}
}

// An archive that continues with another history neither replaces the store's entries, nor extends a
// copy that ends before the fork.
func TestRecoveryIgnoresArchiveOfAnotherHistory(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, diverge := range map[string]func(*simOperator, *deployedNode) *deployedNode{
		"of the original": func(o *simOperator, original *deployedNode) *deployedNode {
			n := o.restoreNode(original)
			o.sendOn(original, true)
			o.nodes = []*deployedNode{n}
			o.confirm(n, "charge")
			return n
		},
		"of an older generation": func(o *simOperator, n *deployedNode) *deployedNode {
			rollBack := o.takeSnapshot(n.data)
			o.sendOn(n, true)
			rollBack()
			o.unmount(o.archive)
			o.acceptLossAndAllow(n)
			o.mountAll()
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newScriptedWorld(t, simLayout{hasArchive: true})
			old := o.readLog(o.nodes[0])
			n := diverge(o, o.nodes[0])
			o.sendOn(n, false)
			o.runRecover(n, []string{"--accept-loss"})
			if log := o.readLog(n); hasRequest(log, o.requests[1]) || !hasRequest(log, o.requests[2]) {
				t.Errorf("want the log to have %s from the store, and not %s from the archive", o.requests[2], o.requests[1])
			}
			o.start(n) // rebuilds the projection
			o.stopAll()
			testnode.Must(t, os.RemoveAll(n.OpenHome().NATSDir()))
			r, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: n.Opts, From: "export", AcceptLoss: true, Entries: testnode.NewEntryIterator(old)})
			if err != nil || r.LastGood.Seq != uint64(len(old)) {
				t.Errorf("recover without the store = %+v, %v, want the log to end at entry %d", r, err, len(old))
			}
		})
	}
}

// The gap begins at the fork, whether a mark only dates the other history or contains it. The
// printed command allows for a log that is both shorter than the backup and different from it.
func TestGapBeginsAtTheFork(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{hasAnchorDisk: true})
	n := o.nodes[0]
	all := []*disk{n.data, n.anchor, n.backup}
	fork, toFork := testnode.FoldAndCheck(t, o.readLog(n)).Head().Time, o.takeSnapshot(all...)
	o.sendOn(n, false)
	toFirstAnchor, toFirst := o.takeSnapshot(n.anchor), o.takeSnapshot(all...)
	toFork()
	o.sendOn(n, false)
	toSecond := o.takeSnapshot(all...)
	toFirst()
	o.sendOn(n, false) // the first history now has entries before and after the second one's
	toFirstBackup := o.takeSnapshot(n.backup)
	for _, mixIn := range []func(){toFirstAnchor, toFirstBackup} {
		toSecond()
		mixIn()
		o.runRecover(n, []string{"--accept-loss"})
		if from := testnode.FoldAndCheck(t, o.readLog(n)).Head().Gap.From; from != fork {
			t.Errorf("the gap begins at %s, want the fork at %s", from.Time(), fork.Time())
		}
	}
	toSecond()
	toFirstBackup()
	o.follow(n, o.wantDistrust(n, "--fork keep"))
}

// A stale node writes to a rolled-back stream. One of the two clocks is wrong, so by their times, its
// entries seem to precede those that were lost.
func TestGapBeginsAtTheForkDespiteWrongClock(t *testing.T) {
	tiertest.System(t)
	for _, c := range []struct {
		name    string
		ahead   time.Duration
		hasTree bool
	}{
		{"the mark is in the future", 4 * time.Hour, false},
		{"the Merkle tree differs", 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newScriptedWorld(t, simLayout{isExternal: true})
			leader, stale := o.nodes[0], o.nodes[1]
			fork := testnode.FoldAndCheck(t, o.readLog(leader)).Head().Time
			toFork := o.takeSnapshot(o.stream, leader.backup)
			// Writing the stale history first gives it the earlier times, as a clock that is behind would.
			o.start(stale)
			o.stopAll()
			toStale := o.takeSnapshot(o.stream, leader.backup)
			toFork()
			testnode.UseWrongClock(&leader.Opts, c.ahead)
			o.start(leader)
			o.sendNew()
			_, err := leader.UserClient("auditor").Consistency(t.Context(), wire.ConsistencyRequest{}) // waits for the tree
			testnode.Must(t, err)
			o.stopAll()
			testnode.UseWrongClock(&leader.Opts, 0)
			toStale()
			if !c.hasTree {
				testnode.Must(t, os.RemoveAll(leader.OpenHome().TreeDir()))
			}
			o.runRecover(leader, []string{"--accept-loss"})
			if from := testnode.FoldAndCheck(t, o.readLog(leader)).Head().Gap.From; from != fork {
				t.Errorf("the gap begins at %s, want the fork at %s", from.Time(), fork.Time())
			}
		})
	}
}

// After a rollback across a confirmation, the log knows the node by another name, and the archive is
// signed with a key that the directory does not have.
func TestRollbackAcrossConfirmation(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{hasAnchorDisk: true, hasArchive: true})
	n := o.nodes[0]
	data, others := o.takeSnapshot(n.data), o.takeSnapshot(n.anchor, n.backup)
	o.acceptLossAndAllow(n)
	o.sendOn(n, true)
	current := o.takeSnapshot(n.anchor, n.backup)
	data()
	others()
	o.wantDistrust(n, "the archive in "+o.archive.dir)
	o.stopAll()
	data()
	current()
	o.followOnce(n, o.wantDistrust(n, "--export"))
	o.repair(true)
	o.sendOn(n, true)
}

// A loss that one node accepts stops the others, even if the log was in format 1.
func TestAcceptedLossInFormat1StopsEveryNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first := newFormat1Fixture(t)
	stopOlder := sendOlderHeartbeats(t, x, first.OpenHome().LedgerID()) // so that the start does not switch the log
	second := x.Join(first)
	second.Stop()
	stopOlder()
	_, err := offline.Adopt(t.Context(), first.Opts, true)
	testnode.Must(t, err)
	if gap := testnode.FoldAndCheck(t, testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID()))).Head().Gap; gap == nil || !gap.OtherKeys {
		t.Errorf("gap = %+v, want one whose idempotency keys were those of format 1", gap)
	}
	second.Start()
	defer second.Stop()
	if reason := second.Node.Ready().Reason; !strings.Contains(reason, "confirm-place") {
		t.Errorf("the other node does not write because %q, want it to wait for the confirmation", reason)
	}
}

// A ledger that is restored from an export leaves the original's backup alone too.
func TestRestoreFromExportWithholdsTheBackup(t *testing.T) {
	o := newScriptedWorld(t, simLayout{})
	original := o.nodes[0]
	r := &testnode.Fixture{TB: t, Dir: t.TempDir()}
	r.Opts = embedded.Options{Data: r.Dir, Listen: "127.0.0.1:0", Logger: testnode.NewLogger()}
	testnode.Must(t, os.CopyFS(filepath.Join(r.Dir, "keys"), os.DirFS(filepath.Join(original.Dir, "keys"))))
	for _, name := range []string{"effectd.yaml", "users.yaml", "policy.cedar", "operations/charge.yaml"} {
		text, err := os.ReadFile(filepath.Join(original.Dir, name))
		testnode.Must(t, err)
		r.WriteFile(name, string(text))
	}
	_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: r.Opts, From: "export", AcceptLoss: true, Entries: testnode.NewEntryIterator(o.readLog(original))})
	testnode.Must(t, err)
	drill := &deployedNode{Fixture: r, data: &disk{name: "drill", dir: r.Dir}, backup: original.backup}
	drill.anchor, o.nodes = drill.data, append(o.nodes, drill)
	o.confirm(drill, "charge")
	for _, n := range []*deployedNode{drill, original, drill} {
		o.sendOn(n, false)
	}
}

// A check of a stopped node reports a backup that is ahead, and a recovery reports one that it could
// not read. The recovery from that backup also restores the requests that were queued later.
func TestStoppedNodeIsComparedWithItsBackup(t *testing.T) {
	o := newScriptedWorld(t, simLayout{})
	n := o.nodes[0]
	old, rollBack := o.readLog(n), o.takeSnapshot(n.data)
	o.sendOn(n, false)
	rollBack()
	log, release, err := offline.OpenLog(t.Context(), n.Opts)
	testnode.Must(t, err)
	err = offline.CheckMarks(t.Context(), n.Opts, log)
	if release(); !errors.Is(err, eventlog.ErrUntrusted) || !strings.Contains(err.Error(), "--export "+n.backup.dir) {
		t.Fatalf("CheckMarks = %v, want a conflict that names the recovery from the backup", err)
	}
	o.unmount(n.backup)
	r, recoverErr := offline.Recover(t.Context(), offline.RecoverOptions{Options: n.Opts, From: "export", Entries: testnode.NewEntryIterator(old)})
	if recoverErr != nil || !strings.Contains(r.Unread, "the backup in "+n.backup.dir) {
		t.Errorf("recover = %+v, %v, want it to report the unread backup", r, recoverErr)
	}
	o.mountAll()
	rollBack()

	queued := []archive.Message{{Seq: 1, Time: old[0].Time - 1e12, Subject: "before"}, {Seq: 2, Time: events.InstantOf(o.sentAt[o.requests[1]]), Subject: "after"}}
	testnode.Must(t, archive.ReplaceMessages(filepath.Join(n.backup.dir, "requests.jsonl"), queued))
	o.followOnce(n, err.Error())
	var restored []string
	_, err = archive.ReadMessages(filepath.Join(n.Dir, "requests.restored"), func(m archive.Message) error { restored = append(restored, m.Subject); return nil })
	if err != nil || !slices.Equal(restored, []string{"after"}) {
		t.Errorf("restored requests = %q, %v, want only the one that the stream has not had", restored, err)
	}
}

// A manifest whose key was replaced by a confirmation is rebuilt. If a restore brings back the entries
// of a lost archive, archiving resumes after forget-mark.
func TestArchivingResumesAfterRecovery(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{hasArchive: true})
	n := o.nodes[0]
	o.sendOn(n, true)
	o.acceptLossAndAllow(n)
	o.sendOn(n, false)
	manifests, _ := filepath.Glob(filepath.Join(o.archive.dir, "*.manifest.json"))
	testnode.Must(t, os.Remove(manifests[0]))
	o.sendOn(n, true)

	o.archive.lose(t)
	_, err := trust.ForgetMark(n.Dir, "archive")
	testnode.Must(t, err)
	o.start(n)
	o.sendNew()
	_, err = (&archivingFixture{Fixture: n.Fixture}).tryArchive()
	testnode.Must(t, err)
	o.stopAll()

	n = o.restoreNode(n)
	o.nodes = []*deployedNode{n}
	o.confirm(n, "charge")
	o.takeBackup()
	o.start(n)
	a := &archivingFixture{Fixture: n.Fixture}
	if _, err := a.tryArchive(); err == nil || !strings.Contains(err.Error(), "forget-mark archive") {
		t.Fatalf("archive run = %v, want an error that names forget-mark", err)
	}
	isPending, err := trust.ForgetMark(n.Dir, "archive")
	testnode.Must(t, err)
	testnode.Eventually(t, "the node accepts the request", func() bool { return !isPending() })
	if s, err := a.tryArchive(); err != nil || s.FirstSeq != s.Archived+1 {
		t.Errorf("archive run = %+v, %v, want the stream to be purged", s, err)
	}
	a.readWholeLog()
}

// A node without the signing key does not believe a manifest that it cannot verify.
func TestUnverifiableManifestIsNoConflict(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{isExternal: true, hasArchive: true})
	signer, keyless := o.nodes[0], o.nodes[1]
	rollBack := o.takeSnapshot(o.stream, signer.data, signer.backup)
	o.sendOn(signer, true)
	rollBack()
	o.wantDistrust(keyless, "cannot check its signature")
	o.archive.lose(t)
	o.awaitRestart(keyless)
}

// A restore leaves the whole log readable if the archive has lost its newest segments.
func TestRestoreWithRolledBackArchive(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{hasArchive: true})
	n := o.nodes[0]
	o.sendOn(n, true)
	rollBack := o.takeSnapshot(n.data, o.archive)
	o.sendOn(n, true)
	rollBack()
	o.followOnce(n, o.wantDistrust(n, "--export"))
	if log := o.readLog(n); !hasRequest(log, o.requests[0]) || !hasRequest(log, o.requests[2]) {
		t.Errorf("want the log to have each of %v", o.requests)
	}
}

// A loss that a joined node has accepted needs only one confirmation, on any node.
func TestJoinedNodeFollowsAnotherNodesConfirmation(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{isExternal: true})
	first, joined := o.nodes[0], o.nodes[1]
	o.runRecover(joined, []string{"--accept-loss"})
	o.wantDistrust(joined, "confirm-place")
	o.confirm(first)
	o.start(first)
	o.awaitRestart(joined)
}

// No node leads while all of them wait for the clock. One confirmation resumes them all.
func TestClockIsConfirmedWithoutALeader(t *testing.T) {
	tiertest.System(t)
	o := newScriptedWorld(t, simLayout{isExternal: true})
	o.startWithWrongClock()
	for _, n := range o.nodes {
		n.Start()
	}
	o.confirmClock(o.nodes[0])
	testnode.Eventually(t, "the other node resumes", func() bool { return o.nodes[1].Node.Standing().Dispatching })
	o.sendNew()
}
