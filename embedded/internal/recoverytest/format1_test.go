package recoverytest

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newFormat1Fixture returns an external server and a fixture for a ledger that is stored on it. The
// ledger was created by effectd 0.1.0, so it uses log format 1.
func newFormat1Fixture(t *testing.T) (*testnode.ExternalServer, *testnode.Fixture) {
	t.Helper()
	dir := t.TempDir()
	stored := filepath.Join("..", "..", "..", "cmd", "effectd", "internal", "e2e", "testdata", "format1.tgz")
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", stored, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r := &testnode.Fixture{TB: t, Dir: filepath.Join(dir, "ledger")}
	r.Opts = embedded.Options{Data: r.Dir, Logger: testnode.NewLogger(), ShutdownBudget: 10 * time.Second}
	x := r.SwitchToExternalServer()
	t.Cleanup(r.Stop)
	return x, r
}

// The first node to lead switches a shared log, and can then change its limits.
func TestSharedFormat1LogSwitchesAtTakeover(t *testing.T) {
	t.Parallel()
	x, r := newFormat1Fixture(t)
	log := x.AttachLog(r.OpenHome().LedgerID())
	before := len(testnode.ReadAll(t, log))
	r.WriteFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 700}\n")
	r.Start()
	if got := r.Status().Limits.EffectRecords; got != 700 {
		t.Errorf("the limit of records = %d, want 700", got)
	}
	for _, entry := range testnode.ReadAll(t, log)[before:] {
		if entry.V != events.NewestLogFormat {
			t.Errorf("entry %d has format %d, want %d", entry.Seq, entry.V, events.NewestLogFormat)
		}
	}
}

// sendOlderHeartbeats imitates a standby of an earlier release until `stop` is called.
func sendOlderHeartbeats(t *testing.T, x *testnode.ExternalServer, id events.LedgerID) (stop func()) {
	conn := x.Connect().Conn()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for wait.For(ctx, 50*time.Millisecond) {
			beat := wire.NodeBeat{Node: "old", Incarnation: "01JNB800000000000000000000"}
			_ = conn.Publish(wire.NodeSubject(id, wire.NodeBeatVerb), events.CanonicalOf(beat)) // the next one follows
		}
	}()
	return func() { cancel(); <-done }
}

// An older node keeps the log from switching even if it is not the leader. Two new nodes do not wait for
// each other.
func TestOlderStandbyKeepsTheLogFromSwitching(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first := newFormat1Fixture(t)
	id := first.OpenHome().LedgerID()
	log := x.AttachLog(id)
	before := len(testnode.ReadAll(t, log))
	stopOlder := sendOlderHeartbeats(t, x, id)

	if _, err := offline.Adopt(t.Context(), first.Opts, true); err == nil || !strings.Contains(err.Error(), "stop all nodes") {
		t.Errorf("recovery: error = %v, want one that says to stop all nodes", err)
	}
	first.WriteFile("effectd.yaml", "replicas: 1\narchive: {dir: "+filepath.Join(t.TempDir(), "archive")+"}\n")
	if _, err := offline.EnableArchive(t.Context(), first.Opts); err == nil || !strings.Contains(err.Error(), "stop all nodes and") {
		t.Errorf("enabling the archive: error = %v, want one that says to stop all nodes", err)
	}
	first.WriteFile("effectd.yaml", "replicas: 1\n")
	second := x.Join(first)
	first.Start()
	for _, r := range []*testnode.Fixture{first, second} {
		if got := r.Node.Ready(); got.Cause != wire.CauseOlder || !strings.Contains(got.Reason, "(old)") {
			t.Errorf("cause = %q (%s), want %q and only the node old", got.Cause, got.Reason, wire.CauseOlder)
		}
	}
	if got := len(testnode.ReadAll(t, log)); got != before {
		t.Errorf("the log has %d entries, want %d as before", got, before)
	}

	stopOlder()
	for _, r := range []*testnode.Fixture{first, second} {
		testnode.Receive(t, "the node's request to restart", r.Node.Done())
		if err := r.Node.Stop(t.Context()); !errors.Is(r.Node.Err(), embedded.ErrConfirmed) {
			t.Fatalf("the node stopped with %v (%v), want %v", r.Node.Err(), err, embedded.ErrConfirmed)
		}
		r.Node = nil
	}
	first.Start()
	if s := first.Status(); s.Format != events.NewestLogFormat || !s.Trusted {
		t.Errorf("format %d, trusted %t, want format %d, trusted", s.Format, s.Trusted, events.NewestLogFormat)
	}
}

// A recovery uploads nothing beside an older node. Afterwards, its switch describes the new store.
func TestRecoveryToANewServerWaitsForOlderNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	lost, r := newFormat1Fixture(t)
	id := r.OpenHome().LedgerID()
	entries := testnode.ReadAll(t, lost.AttachLog(id))
	x := testnode.NewExternalServer(t, r.OpenHome(), t.TempDir())
	r.Opts.NATSURL, r.Opts.NKeyFile = x.Server.ClientURL(), x.KeyFile
	o := offline.RecoverOptions{Options: r.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)}

	stopOlder := sendOlderHeartbeats(t, x, id)
	if _, err := offline.Recover(t.Context(), o); err == nil || !strings.Contains(err.Error(), "stop all nodes") {
		t.Errorf("error = %v, want one that says to stop all nodes", err)
	}
	if _, err := x.Connect().Stream(t.Context(), wire.LogStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("looking up the log: error = %v, want no stream", err)
	}
	stopOlder()

	if _, err := offline.Recover(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	all := testnode.ReadAll(t, x.AttachLog(id))
	if opened, _ := all[len(all)-1].Events[0].Data.(events.LedgerOpened); opened.Format != events.NewestLogFormat || opened.Store.Kind != events.StoreExternal {
		t.Errorf("the last entry opens %+v, want the newest format on an external store", opened)
	}
}
