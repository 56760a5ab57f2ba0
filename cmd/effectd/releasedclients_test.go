package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The TypeScript and Python clients of the two newest releases pass their own tests against this node.
func TestReleasedClientsWorkWithThisNode(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for _, r := range []release{release4, release5} {
		t.Run(r.version, r.runClientTests)
	}
}

func (r release) runClientTests(t *testing.T) {
	clients := filepath.Join(r.extract(t), "events", "client")
	t.Run("Python", func(t *testing.T) { runPytestIn(t, filepath.Join(clients, "python"), "client", "tests") })
	t.Run("TypeScript", func(t *testing.T) {
		modules := filepath.Join(filepath.Dir(setUpNodeJSProject(t)), "node_modules")
		if err := os.Symlink(modules, filepath.Join(clients, "node_modules")); err != nil {
			t.Fatal(err)
		}
		runTypeScriptNodeTests(t, filepath.Join(clients, "typescript"))
	})
}

// The command line of the newest release, and so its Go client, pays once if it follows this node's
// advice after an approval has expired.
func TestReleasedCommandLineRetriesExpiredApprovalOnce(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	program := release5.build(t)
	dir, service := startAgentLedger(t)
	old := func(args ...string) cmdResult {
		t.Helper()
		return runChildProgram(t, program, append(args, "--data", dir)...)
	}
	pay := func(flags ...string) cmdResult {
		t.Helper()
		return old(slices.Concat([]string{"submit", "--json", "--wait", "none", "-t", "bills", "-o", "charge", "--run-id", "r", "--step", "s",
			`{"account":"acme","amount":1500}`}, flags)...)
	}
	first := decodeJSON[wire.Effect](t, pay("--expires", "5s").want(t, 0))
	old("get", string(first.EffectID), "--wait", "terminal").wantStderr(t, "--retry --run-id r --step s")
	second := decodeJSON[wire.Effect](t, pay("--retry").want(t, 0))
	old("approve", string(second.EffectID), "--yes").want(t, 0)
	old("get", string(second.EffectID), "--wait", "terminal").want(t, 0)
	if x := decodeJSON[wire.Effect](t, pay("--retry").want(t, 0)); x.EffectID != second.EffectID || x.Outcome != events.OutcomeSucceeded {
		t.Errorf("another retry returned effect %s (%s), want %s (succeeded)", x.EffectID, x.Outcome, second.EffectID)
	}
	if n, _ := service.Charges(); n != 1 {
		t.Errorf("%d charges, want 1", n)
	}
}
