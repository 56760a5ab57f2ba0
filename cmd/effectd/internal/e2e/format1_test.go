package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A ledger created by version 0.1.0 can be opened, and its state is unchanged. The fixture,
// testdata/format1.tgz, contains a ledger that was written by commit 4532134. It also contains an
// export, a passport, and the replies that version 0.1.0 returned to queries about effects and
// tasks.
func TestFormat1LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	t.Run("with its projection", func(t *testing.T) { checkFormat1Ledger(t, unpackFormat1Ledger(t)) })
	t.Run("rebuilt", func(t *testing.T) {
		dir := unpackFormat1Ledger(t)
		effectd(t, "rebuild", "--data", filepath.Join(dir, "ledger")).want(t, 0)
		checkFormat1Ledger(t, dir)
	})
}

// checkFormat1Ledger opens a ledger created by version 0.1.0, and checks that its replies match the
// ones that were saved from that version.
func checkFormat1Ledger(t *testing.T, dir string) {
	ledger, file := filepath.Join(dir, "ledger"), func(name string) string { return filepath.Join(dir, name) }
	effectd(t, "verify", "--data", ledger).want(t, 0).wantStdout(t, "Every rule holds.")
	effectd(t, "verify", "--export", file("log.jsonl")).want(t, 0).wantStdout(t, "Every rule holds.")
	effectd(t, "verify", "--passport", file("passport.json"), "--key",
		"effectd/01MACRQ6YRCKG007VVH39X6ZKA+eb31d175+AWlxHfEDM8I7uM76TUEF3dXE1/qoST/QXug18Q2Cl/ao").want(t, 0)

	node := serve(t, ledger)
	if s := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", ledger).want(t, 0)); s.Format != events.NewestLogFormat {
		t.Errorf("a single embedded node must upgrade its log at startup, but the format is %d", s.Format)
	}
	// A repeated request returns the existing effect. No service is listening at the operation's
	// address, so a second send would fail.
	effectd(t, "submit", "--data", ledger, "--task", "office", "--operation", "charge", "--run-id", "monday", "--causal-id", "paid",
		"--wait", "terminal", `{"account":"acct-1","amount":700}`).want(t, 0).wantStdout(t, "succeeded", "repeat")

	var listed struct {
		Items []map[string]any `json:"items"`
	}
	readJSON(t, file("list.json"), &listed)
	if len(listed.Items) != 6 {
		t.Fatalf("the fixture has %d effects", len(listed.Items))
	}
	for _, was := range listed.Items {
		id := was["effect_id"].(string)
		wantSubset(t, "effect "+id, was, decodeMap(t, effectd(t, "get", "--json", "--data", ledger, id)))
	}
	for _, task := range []string{"office", "desk"} {
		var was map[string]any
		readJSON(t, file(task+".json"), &was)
		wantSubset(t, "task "+task, was, decodeMap(t, effectd(t, "task", "get", "--json", "--data", ledger, task)))
	}
	node.signalAndWait(t, syscall.SIGTERM)
	effectd(t, "verify", "--data", ledger).want(t, 0).wantStdout(t, "Every rule holds.")
}

// A ledger created by version 0.1.0 can be recovered with --accept-loss. Recovery records the gap
// in the log before it appends anything else, and uses the newest log format to do so.
func TestFormat1LedgerRecoversWithLoss(t *testing.T) {
	t.Parallel()
	dir := unpackFormat1Ledger(t)
	fresh := copyKeysAndConfig(t, filepath.Join(dir, "ledger"))
	effectd(t, "recover", "--data", fresh, "--export", filepath.Join(dir, "log.jsonl"), "--accept-loss").want(t, 0).wantStdout(t, "confirm-place")
	node := serve(t, fresh)
	if r := parseReadyLine(t, node); r.Trusted {
		t.Fatalf("%+v", r)
	}
	effectd(t, "ledger", "confirm-place", "--data", fresh).want(t, 0)
	// Format 1 derived other idempotency keys, so every operation is blocked.
	if s := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", fresh).want(t, 1).wantStdout(t, "is blocked")); s.Format != events.NewestLogFormat {
		t.Errorf("format %d", s.Format)
	}
	for _, x := range decodeJSON[wire.List[wire.Effect]](t, effectd(t, "list", "--json", "--data", fresh).want(t, 0)).Items {
		if !x.State.Terminal() && x.State != wire.StateUnknown {
			t.Errorf("%s is %s, want unknown because it may have been sent after the export", x.EffectID, x.State)
		}
	}
	stopNode(t, node)
	runVerify(t, 0, "--data", fresh)
}

func unpackFormat1Ledger(t *testing.T) string {
	t.Helper()
	return unpackFixture(t, "format1.tgz")
}

// unpackFixture extracts an archive in testdata into a new directory.
func unpackFixture(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", filepath.Join("testdata", name), "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// A user from a 0.1.0 log keeps their tasks and effects after the upgrade, even if the user's key
// was rotated first. A new user with the same name inherits nothing.
func TestFormat1UsersKeepIdentityAfterUpgrade(t *testing.T) {
	t.Parallel()
	ledger := filepath.Join(unpackFormat1Ledger(t), "ledger")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", ledger)...) }
	repeat := []string{"submit", "--task", "office", "--operation", "charge", "--run-id", "monday", "--causal-id", "paid", `{"account":"acct-1","amount":700}`}
	do("user", "rotate", "producer").want(t, 0)
	if text, err := os.ReadFile(filepath.Join(ledger, "users.yaml")); err != nil || strings.Contains(string(text), "user_id") {
		t.Errorf("version 0.1.0 could no longer read users.yaml: %v\n%s", err, text)
	}
	node := serve(t, ledger)
	do("task", "get", "office", "--as", "producer").want(t, 0).wantStdout(t, "main/producer")
	do("get", "--run-id", "monday", "--causal-id", "paid", "--as", "producer").want(t, 0)
	do(repeat...).want(t, 0).wantStdout(t, "succeeded")
	node.signalAndWait(t, syscall.SIGTERM)
	do("user", "remove", "producer").want(t, 0)
	do("user", "add", "--role", "producer", "producer").want(t, 0)
	serve(t, ledger)
	do("task", "get", "office", "--as", "producer").want(t, 1).wantStderr(t, "unknown_task")
	do("get", "--run-id", "monday", "--causal-id", "paid", "--as", "producer").want(t, 1).wantStderr(t, "unknown_effect")
	do(repeat...).want(t, 0).wantStdout(t, "succeeded")
	do("verify").want(t, 0)
}

func decodeMap(t *testing.T, r cmdResult) (is map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.out), &is); err != nil {
		t.Fatalf("%v: %s %s", err, r.out, r.err)
	}
	return is
}

// wantSubset checks that every field of `was` has the same value in `is`. Additional fields are
// allowed.
func wantSubset(t *testing.T, what string, was, is any) {
	t.Helper()
	if members, ok := was.(map[string]any); ok {
		now, _ := is.(map[string]any)
		for name, value := range members {
			wantSubset(t, what+"."+name, value, now[name])
		}
		return
	}
	if items, ok := was.([]any); ok {
		if now, _ := is.([]any); len(now) == len(items) {
			for i := range items {
				wantSubset(t, fmt.Sprint(what, ".", i), items[i], now[i])
			}
			return
		}
	}
	// Skip the position, because it advances as the log grows.
	if !reflect.DeepEqual(was, is) && !strings.HasSuffix(what, ".position") {
		t.Errorf("%s: got %v, want %v", what, is, was)
	}
}

// An operation version that is already registered keeps working, even if its contract would be
// rejected in a new registration. The node starts normally, while `policy check` and `doctor` print
// a warning that explains what to do.
//
// The fixture, testdata/preview1.tgz, contains a ledger written by commit 4532134, in which an
// operation's preview uses POST.
func TestLegacyContractKeepsWorking(t *testing.T) {
	t.Parallel()
	ledger := filepath.Join(unpackFixture(t, "preview1.tgz"), "ledger")
	look := func(t *testing.T) {
		effectd(t, "policy", "check", "--data", ledger).want(t, 0).wantStdout(t, "warning: ", "transfer.yaml:14:19: preview.query.method", "new version", "valid for 1 contract")
		effectd(t, "doctor", "--data", ledger).want(t, 0).wantStdout(t, "warning", "preview.query.method", "new version")
	}
	t.Run("stopped", look)
	node := serve(t, ledger)
	t.Run("running", look)
	node.signalAndWait(t, syscall.SIGTERM)

	file := filepath.Join(ledger, "operations", "transfer.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, filepath.Dir(file), "transfer.yaml", strings.Replace(string(text), "version: 1", "version: 2", 1))
	effectd(t, "policy", "check", "--data", ledger).want(t, 1).wantStderr(t, "transfer.yaml:14:19: preview.query.method")
	effectd(t, "doctor", "--data", ledger).want(t, 1).wantStdout(t, "fault")
}
