package e2e

import (
	"encoding/json/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func readJSON(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// setUpChargeService starts a payment service, and writes the demo's "charge" contract for that
// service to the data directory.
func setUpChargeService(t *testing.T, dir string) *payments.Service {
	t.Helper()
	s, err := payments.Open("secret")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(t.Context()); err != nil {
			t.Log(err)
		}
	})
	for name, text := range map[string]string{"operations/charge.yaml": payments.Contract(s.URL), "secrets/" + payments.Token: "secret\n"} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// In the system and soak tiers, this test runs the node as a child process and sends real signals.
func TestServe(t *testing.T) {
	t.Parallel()
	serve := tiertest.Pick(serve, serveInChildProcess, serveInChildProcess)
	dir := newLedgerDir(t)
	node := serve(t, dir)
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil || !ready.Ready || !ready.Trusted || ready.NATSURL == "" || ready.LedgerID == "" || ready.Data != dir {
		t.Fatalf("ready line %s: %v", node.first, err)
	}
	t.Run("second node is refused", func(t *testing.T) {
		effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "another effectd process")
		effectd(t, "rebuild", "--data", dir).want(t, 1).wantStderr(t, "another effectd process")
	})
	t.Run("doctor finds nothing wrong", func(t *testing.T) {
		dispatching := func() bool {
			return decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 0)).Dispatching
		}
		eventually(t, "the node dispatches", dispatching)
		if r := effectd(t, "doctor", "--data", dir).want(t, 0); !strings.Contains(r.out, "trusted, dispatching") || strings.Contains(r.out, "fault") {
			t.Error(r.out)
		}
	})
	t.Run("new user works immediately", func(t *testing.T) {
		effectd(t, "user", "add", "second", "--role", "operator", "--data", dir).want(t, 0)
		effectd(t, "user", "add", "second", "--role", "operator", "--data", dir).want(t, 1)
		effectd(t, "ledger", "status", "--as", "second", "--data", dir).want(t, 0)
		effectd(t, "ledger", "status", "--nats", ready.NATSURL, "--nkey", filepath.Join(dir, "keys", "second.nk")).want(t, 0)
	})
	t.Run("roles are enforced", func(t *testing.T) {
		effectd(t, "task", "open", "x", "--as", "auditor", "--data", dir).want(t, 1).wantStderr(t, "forbidden", "--as operator")
		effectd(t, "pending", "--as", "producer", "--data", dir).want(t, 1).wantStderr(t, "forbidden", "--as approver")
		effectd(t, "approve", "01X", "--as", "producer", "--data", dir).want(t, 1).wantStderr(t, "forbidden", "--as approver")
		effectd(t, "task", "open", "x", "--as", "nobody", "--data", dir).want(t, 2).wantStderr(t, "user list")
	})
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	if exists(filepath.Join(dir, "node.json")) {
		t.Error("node.json was not removed")
	}
	effectd(t, "rebuild", "--data", dir).want(t, 0)
	effectd(t, "verify", "--data", dir).want(t, 0)
	if again := serve(t, dir); again.signalAndWait(t, syscall.SIGINT) != 0 {
		t.Errorf("SIGINT: %s", again.errs)
	}
}

// Reloading the node registers any new operation files. If an existing file was edited but its
// version number was not changed, the file is rejected.
func TestReloadRegistersNewOperations(t *testing.T) {
	t.Parallel()
	serve := tiertest.Pick(serve, serveInChildProcess, serveInChildProcess)
	dir := newLedgerDir(t)
	node := serve(t, dir)
	setUpChargeService(t, dir)
	known := func() int {
		return len(decodeJSON[wire.List[wire.Operation]](t, effectd(t, "operation", "list", "--data", dir, "--json").want(t, 0)).Items)
	}
	if known() != 0 {
		t.Fatal("the operation was registered before the reload")
	}
	var announced nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &announced)
	if err := (testProcess{}).SignalNode(announced, cli.ReloadSignal); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the operation is loaded", func() bool { return known() > 0 })
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	file := filepath.Join(dir, "operations", "charge.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(strings.Replace(string(text), "timeout: 30s", "timeout: 40s", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "charge", "version")
}

// The test runs each of the effect commands against the "charge" operation, and checks the exit
// code for each kind of result.
func TestEffectCommandsAndExitCodes(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(id, payload string) cmdResult {
		t.Helper()
		return do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "terminal", "--timeout", "20s", payload)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)

	first := decodeJSON[wire.Effect](t, submit("1", `{"account":"alice","amount":100}`).want(t, 0))
	if first.State != wire.StateSettled || first.Outcome != events.OutcomeSucceeded || first.Repeat {
		t.Fatalf("settled: %+v", first)
	}
	if again := decodeJSON[wire.Effect](t, submit("1", `{"amount":100,"account":"alice"}`).want(t, 0)); again.EffectID != first.EffectID || !again.Repeat {
		t.Errorf("repeat: %+v", again)
	}
	if r := decodeJSON[wire.ErrorReply](t, submit("1", `{"account":"alice","amount":101}`).want(t, 1)); r.Error.Code != wire.BindingMismatch {
		t.Errorf("changed: %+v", r.Error)
	}
	if r := decodeJSON[wire.ErrorReply](t, submit("2", `{"account":"alice","amount":901}`).want(t, 1)); r.Error.Code != wire.BudgetExceeded {
		t.Errorf("too much: %+v", r.Error)
	}
	do("submit", "-t", "shop", "-o", "charge", `{"account":"alice"}`).want(t, 1).wantStderr(t, "input_schema_violation", "--run-id")

	service.LoseNext()
	lost := decodeJSON[wire.Effect](t, submit("3", `{"account":"bob","amount":300}`).want(t, 3))
	if lost.State != wire.StateUnknown {
		t.Fatalf("lost: %+v", lost)
	}
	do("get", string(lost.EffectID)).want(t, 3)
	do("get", string(lost.EffectID), "--wait", "terminal").want(t, 3)
	if l := decodeJSON[wire.List[wire.Effect]](t, do("list", "--json", "--state", "unknown").want(t, 0)); len(l.Items) != 1 || l.Items[0].EffectID != lost.EffectID {
		t.Errorf("unknown: %+v", l.Items)
	}
	if found := decodeJSON[wire.Effect](t, do("reconcile", "--json", string(lost.EffectID)).want(t, 0)); found.Outcome != events.OutcomeSucceeded {
		t.Errorf("reconciled: %+v", found)
	}
	if n, _ := service.Charged("bob"); n != 1 || service.Sent(string(lost.IdempotencyKey)) != 1 {
		t.Errorf("bob is charged %d times", n)
	}

	one := do("list", "--json", "--limit", "1").want(t, 0).wantStderr(t, "use --cursor ", "--all")
	cursor := decodeJSON[wire.List[wire.Effect]](t, one).Cursor
	if rest := decodeJSON[wire.List[wire.Effect]](t, do("list", "--json", "--cursor", cursor).want(t, 0)); len(rest.Items) != 2 || rest.Items[1].EffectID != first.EffectID {
		t.Errorf("the second page: %+v", rest.Items)
	}
	if all := do("list", "--json", "--limit", "1", "--all").want(t, 0); strings.Count(all.out, "\n") != 3 || !containsInOrder(all.out, string(lost.EffectID), string(first.EffectID)) {
		t.Errorf("want 3 lines, with the lost effect before the first one:\n%s", all.out)
	}

	held := decodeJSON[wire.Effect](t, effectdWithStdin(t, `{"account":"carol","amount":1}`, "prepare", "--json", "-t", "shop", "-o", "charge", "--service", "till", "-", "--data", dir).want(t, 0))
	do("admit", string(held.EffectID)).want(t, 1).wantStderr(t, "effect_context_mismatch")
	held = decodeJSON[wire.Effect](t, effectdWithStdin(t, `{"account":"carol","amount":1}`, "prepare", "--json", "-t", "shop", "-o", "charge", "--service", "till", "-", "--data", dir).want(t, 0))
	do("admit", string(held.EffectID), "--service", "till").want(t, 0)
	held = decodeJSON[wire.Effect](t, effectdWithStdin(t, `{"account":"carol","amount":1}`, "prepare", "--json", "-t", "shop", "-o", "charge", "-", "--data", dir).want(t, 0))
	do("withdraw", string(held.EffectID)).want(t, 0)
	do("revoke", string(first.EffectID)).want(t, 1).wantStderr(t, "too_late")

	if h := do("history", string(lost.EffectID)).want(t, 0); !containsInOrder(h.out, "prepared", "admitted", "dispatched", "unknown", "reconcile-started", "settled") {
		t.Errorf("want the history from prepared through unknown to settled:\n%s", h.out)
	}
	if w := do("watch", "--from", "1", "--type", "settled", "--count", "2").want(t, 0); strings.Count(w.out, "\n") != 2 {
		t.Errorf("want 2 settled events:\n%s", w.out)
	}
	if r := do("watch", "--from", "1", "--json", "--count", "1").want(t, 0); decodeJSON[wire.HistoryItem](t, r).Position != (events.Position{Seq: 1}) {
		t.Errorf("want the first event of entry 1:\n%s", r.out)
	}
	do("task", "close", "shop").want(t, 0)
	if r := decodeJSON[wire.ErrorReply](t, submit("4", `{"account":"alice","amount":1}`).want(t, 1)); r.Error.Code != wire.TaskClosed {
		t.Errorf("closed: %+v", r.Error)
	}
	do("verify").want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("verify").want(t, 0)
}

func containsInOrder(text string, words ...string) bool {
	at := -1
	return !slices.ContainsFunc(words, func(w string) bool {
		i := strings.Index(text[at+1:], w)
		at += i + 1
		return i < 0
	})
}
