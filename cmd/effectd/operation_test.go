package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Once an operation version is retired, it does not accept new effects, and any of its effects that
// have not been sent are refused. Trying to retire an unknown version fails without creating
// retired.yaml (specification sections 4, 7, 21).
func TestRetiredVersionRefusesEffects(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	file := filepath.Join(dir, "retired.yaml")
	do("operation", "retire", "charge", "9").want(t, 1).wantStderr(t, "no node is running")
	node := serve(t, dir)
	do("operation", "retire", "chrage", "1").want(t, 1).wantStderr(t, "operation chrage version 1 is not registered")
	if exists(file) {
		t.Error("the rejected retirement was left in the file")
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	held := decodeJSON[wire.Effect](t, do("prepare", "-t", "shop", "-o", "charge", "--json", `{"account":"a","amount":100}`).want(t, 0))
	for range 2 { // the second call changes nothing
		if r := do("operation", "retire", "charge", "1").want(t, 0); !strings.Contains(r.out, "the running node refuses new effects for this version") {
			t.Error(r.out)
		}
	}
	if e := decodeJSON[wire.Effect](t, do("get", string(held.EffectID), "--json").want(t, 0)); e.State != wire.StateRefused || e.Reason != events.ReasonOperationRetired {
		t.Errorf("%s %s", e.State, e.Reason)
	}
	retired := func() {
		t.Helper()
		do("submit", "-t", "shop", "-o", "charge", `{"account":"a","amount":100}`).want(t, 1).wantStderr(t, "operation_retired")
		if ops := decodeJSON[wire.List[wire.Operation]](t, do("operation", "list", "--json").want(t, 0)); len(ops.Items) != 1 || !ops.Items[0].Retired {
			t.Errorf("%+v", ops.Items)
		}
	}
	retired()
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	contract, err := os.ReadFile(filepath.Join(dir, "operations", "charge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "operations/next.yaml", strings.Replace(string(contract), "version: 1", "version: 2", 1))
	if r := do("operation", "retire", "charge", "2", "--json").want(t, 0); !strings.Contains(r.out, `"known":false`) {
		t.Error(r.out)
	}
	if err := os.Remove(file); err != nil { // the version stays retired, because the log records it
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "retired.yaml", "retired: [{operation: charge, version: 3}]\n")
	if r := do("doctor"); !strings.Contains(r.out, "operation charge version 3 is not registered") {
		t.Error(r.out)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	node = serve(t, dir)
	do("submit", "-t", "shop", "-o", "charge", `{"account":"a","amount":100}`).want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("verify").want(t, 0)
	if n := strings.Count(do("export").want(t, 0).out, `"type":"operation-retired"`); n != 1 {
		t.Errorf("%d retirements in the log", n)
	}
}
