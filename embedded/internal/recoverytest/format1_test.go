package recoverytest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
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

// Until an operator upgrades the ledger, a node running version 0.1.0 can still become the leader.
// This works because newer nodes write only entries that version 0.1.0 can read when they start,
// take over or change the limits.
func TestMultiNodeLedgerStaysInFormat1(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first := newFormat1Fixture(t)
	first.Start()
	first.WriteFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 700}\n")
	first.Stop()
	first.Start() // as the leader, the node can set the limits
	second := x.Join(first)
	if err := os.CopyFS(filepath.Join(second.Dir, "keys"), os.DirFS(filepath.Join(first.Dir, "keys"))); err != nil {
		t.Fatal(err)
	}
	wantFormat1 := func(when string, r *testnode.Fixture) {
		t.Helper()
		if s := r.Status(); s.Format != 1 || s.Limits.EffectRecords != 700 {
			t.Fatalf("%s: the log is in format %d, with %d records", when, s.Format, s.Limits.EffectRecords)
		}
	}
	wantFormat1("the first leads", first)
	x.FailOver(t, first, second)
	wantFormat1("the second leads", second)
	first.WriteFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 900}\n")
	first.Start() // as a standby, the node does not apply its new limits yet
	wantFormat1("the first is back", first)
	x.FailOver(t, second, first)
	wantFormat1("the first leads again", first)
	for _, entry := range testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID())) {
		if entry.V != 1 {
			t.Fatalf("entry %d is of format %d", entry.Seq, entry.V)
		}
	}
	operator := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "operator")
	producer := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer")
	if _, err := producer.Submit(t.Context(), testnode.NewReplacement(wire.Effect{EffectID: "any"}, 1)); testnode.RefusalCode(err) != wire.Unsupported {
		t.Errorf("a replacement before the upgrade: %v, want unsupported", err)
	}
	if r, err := client.Call[wire.EmptyRequest, wire.UpgradeReply](t.Context(), operator, wire.LedgerUpgrade, wire.EmptyRequest{}); err != nil || r.Format != events.NewestLogFormat {
		t.Fatalf("%+v %v", r, err)
	}
	first.Reload()
	if got := first.Status().Limits.EffectRecords; got != 900 {
		t.Errorf("after the upgrade the limit is %d", got)
	}
}
