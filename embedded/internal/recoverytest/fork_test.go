package recoverytest

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newForkedWorld returns a stopped deployment whose backup and archive a clone has taken. The clone has
// sent the last request, and the deployment the given number of requests before it.
func newForkedWorld(t *testing.T, layout simLayout, ownSends int) (o *simOperator, clone *deployedNode) {
	o = newScriptedWorld(t, layout)
	production := o.nodes
	o.sendOn(production[0], layout.hasArchive)
	clone = o.restoreNode(production[0])
	for range ownSends {
		o.sendOn(production[0], false)
	}
	o.nodes = []*deployedNode{clone}
	o.confirm(clone, "charge")
	o.start(clone)
	o.stop(clone)
	o.takeBackup()
	o.sendOn(clone, layout.hasArchive)
	o.nodes = production
	return o, clone
}

func TestKeptForkRepeatsNeitherSidesSends(t *testing.T) {
	t.Parallel()
	cases := []struct {
		layout   simLayout
		ownSends int
	}{{simLayout{}, 2}, {simLayout{hasArchive: true}, 0}, {simLayout{isExternal: true, hasArchive: true}, 2}}
	for i, c := range cases[:tiertest.Pick(1, 3, 3)] {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			o, clone := newForkedWorld(t, c.layout, c.ownSends)
			n, cloned := o.nodes[0], o.requests[len(o.requests)-1]
			reason := o.wantDistrust(n, fmt.Sprintf("this copy has made %d sends", c.ownSends), "the other copy 1 send (charge: 1)", "--fork retire", "into an empty directory", "--fork keep")
			o.stopAll()
			if c.ownSends > 0 {
				_, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: n.Opts, AcceptLoss: true}, n.backup.dir)
				if !errors.Is(err, offline.ErrForked) {
					t.Fatalf("restoring the other history: error = %v, want %v", err, offline.ErrForked)
				}
			}
			o.follow(n, reason)
			o.confirm(n, "charge")
			o.start(n)
			o.repeatRequests()
			if err := o.submit(cloned); err == nil || err.Error() != "the effect is unknown" || o.sent(cloned) != 1 {
				t.Errorf("the clone's request = %v after %d sends, want it unknown and sent once", err, o.sent(cloned))
			}
			if c.layout.hasArchive { // the status asks the operator to move the clone's segment away
				files, _ := filepath.Glob(filepath.Join(o.archive.dir, fmt.Sprintf("%012d*", testnode.FoldAndCheck(t, o.readLog(n)).Head().Archived.Last+1)))
				for _, file := range files {
					testnode.Must(t, os.Remove(file))
				}
			}
			o.sendOn(n, c.layout.hasArchive)
			older, _ := filepath.Glob(filepath.Join(n.backup.dir, "before-*", "log.jsonl"))
			if text, err := os.ReadFile(slices.Max(older)); !strings.Contains(string(text), cloned) {
				t.Errorf("the previous generation lacks %s (%v), want the clone's history", cloned, err)
			}
			o.nodes = []*deployedNode{clone}
			if o.start(clone); clone.Node.Ready().Trusted {
				t.Error("the clone writes, want it stopped")
			}
		})
	}
}

// Only a log that is gone can be replaced by the other history. The gap then covers its sends.
func TestGapBeginsWhereHistoriesPart(t *testing.T) {
	tiertest.System(t)
	o, _ := newForkedWorld(t, simLayout{}, 1)
	n := o.nodes[0]
	testnode.Must(t, os.RemoveAll(filepath.Join(n.Dir, "nats")))
	o.runRecover(n, []string{"--export", filepath.Join(n.backup.dir, "log.jsonl")})
	if o.confirm(n); o.seen.count["lost send in a gap"] != 1 {
		o.failf("want one lost send in the gap")
	}
}

// startCluster starts the given number of nodes, of which the first is the leader.
func (l *unbornLedger) startCluster(count int) (nodes []*testnode.Fixture) {
	for range count {
		nodes = append(nodes, l.bootstrapTogether(1)...)
	}
	return nodes
}

func confirmOnServer(l *unbornLedger, r *testnode.Fixture, o offline.PlaceOptions) {
	l.Helper()
	o.Data, o.Config, o.External = r.Dir, l.keys, true
	_, err := offline.ConfirmPlace(o, testnode.FoldAndCheck(l, testnode.ReadAll(l, l.server.AttachLog(r.OpenHome().LedgerID()))))
	testnode.Must(l, err)
}

func TestNoNodeOfARestoredLedgerTakesTheBackupUnasked(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	production, bucket := newUnbornLedger(t, testnode.NewService(t), testRootKeys), s3test.New(t)
	production.opts.Backup = bucket.URL
	original := production.startCluster(1)[0]
	production.openTask()
	production.charge("shared")
	original.BackUp()

	staging := *production
	h, err := offline.PrepareKeys(staging.keys, "")
	testnode.Must(t, err)
	staging.server = testnode.NewExternalServer(t, h, t.TempDir())
	staging.opts.NATSURL = staging.server.Server.ClientURL()
	nodes := staging.startCluster(2)
	first, second := nodes[0], nodes[1]
	first.Stop()
	second.Stop()
	for _, r := range nodes {
		misdirected := r.Opts
		misdirected.NATSURL = production.opts.NATSURL
		if _, err := embedded.Start(t.Context(), misdirected); err == nil || !strings.Contains(err.Error(), "continued in another store") {
			t.Fatalf("serving a copy against the original's server: error = %v, want a refusal", err)
		}
	}
	production.charge("own")
	original.Stop()

	list := func() []string { return slices.Sorted(maps.Keys(bucket.Objects(""))) }
	before := list()
	confirmOnServer(&staging, second, offline.PlaceOptions{Allow: []events.OperationName{"charge"}})
	second.Start()
	staging.charge("cloned")
	if second.BackUp(); !slices.Equal(list(), before) {
		t.Fatalf("the backup has %v, want it unchanged: %v", list(), before)
	}

	// The flag on a standby holds for the leader too.
	confirmOnServer(&staging, first, offline.PlaceOptions{TakeBackup: true})
	first.Start()
	first.Stop()
	testnode.Receive(t, "the leader restarts", second.Node.Done())
	if err := second.Node.Stop(t.Context()); !errors.Is(err, embedded.ErrConfirmed) {
		t.Fatalf("the leader stopped with %v, want a restart", err)
	}
	second.Node = nil
	second.Start()
	second.BackUp()
	second.Stop()
	original.Start()
	if got, want := original.Node.Ready().Reason, "this copy has made 1 send (charge: 1), and the other copy 1 send"; !strings.Contains(got, want) {
		t.Fatalf("the original's reason = %q, want %q", got, want)
	}
	original.Stop()
	if r, err := offline.KeepFork(t.Context(), original.Opts); err != nil || r.AlreadySent != 1 {
		t.Fatalf("keeping the original: %+v, %v; want one send recorded", r, err)
	}
	confirmOnServer(production, original, offline.PlaceOptions{Allow: []events.OperationName{"charge"}})
	original.Start()
	production.charge("later")
	original.BackUp()
}

func TestReplacedNodeIsNotAwaitedAndItsBackupIsMissed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, backup := newUnbornLedger(t, testnode.NewService(t), testRootKeys), t.TempDir()
	leader := l.startCluster(1)[0]
	l.opts.Backup = backup
	lost := l.startCluster(1)[0]
	testnode.Eventually(t, "the standby is recorded", func() bool { return lost.Node.Standing().Dispatching })
	lost.BackUp()
	lost.Stop()
	l.opts.Backup = ""
	successor := l.startCluster(1)[0]
	operator := testnode.Dial(t, l.opts.NATSURL, l.keys, "operator")
	defer operator.Close()
	testnode.Eventually(t, "two nodes remain, and report that backups have stopped", func() bool {
		s, _ := operator.Status(t.Context())
		return len(s.Nodes) == 2 && slices.ContainsFunc(s.Findings, func(f wire.Finding) bool { return f.ID == "backup_stopped" })
	})
	name := successor.Node.Name()
	successor.Stop()
	leader.Stop()

	entries := testnode.ReadAll(t, l.server.AttachLog(leader.OpenHome().LedgerID()))
	h, err := offline.PrepareKeys(l.keys, "")
	testnode.Must(t, err)
	url := testnode.NewExternalServer(t, h, t.TempDir()).Server.ClientURL()
	leader.Opts.NATSURL, successor.Opts.NATSURL = url, url
	r, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: leader.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)})
	if err != nil || !strings.Contains(r.Awaits, name) {
		t.Fatalf("the first recovery awaits %q (%v), want %s", r.Awaits, err, name)
	}
	if r, err = offline.Adopt(t.Context(), successor.Opts, false); err != nil || r.Awaits != "" || r.Unconfirmed {
		t.Errorf("the second recovery = %+v, %v; want a complete log", r, err)
	}
}

// The other copy must not be trusted while the backup waits for its next interval.
func TestKeptForkTakesTheBackupBeforeItSends(t *testing.T) {
	tiertest.System(t)
	o, clone := newForkedWorld(t, simLayout{}, 0)
	n := o.nodes[0]
	o.follow(n, o.wantDistrust(n, "--fork keep"))
	o.confirm(n, "charge")
	n.WriteFile("effectd.yaml", "backup: "+n.backup.dir+"\nbackup_every: 24h\n")
	o.start(n)
	o.sendNew()
	if o.start(clone); clone.Node.Ready().Cause != wire.CauseFork {
		t.Errorf("the other copy starts with %+v, want the cause fork", clone.Node.Ready())
	}
	o.stop(clone)
}
