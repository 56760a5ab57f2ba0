package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/payments"
)

// While a node finishes a send, commands report that it is stopping, and can still pause and revoke.
func TestCommandsWhileNodeIsStopping(t *testing.T) {
	t.Parallel()
	dir, service := newLedgerDir(t), newBlockingService(t, "secret")
	writeFileInDir(t, dir, "operations/charge.yaml", strings.Replace(payments.Contract(service.URL), "timeout: 30s", "timeout: 5m", 1))
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/"+payments.Token, "secret")
	node, token := serve(t, dir), issueToken(t, dir, "operator")
	run := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	submit := func(step string) cmdResult {
		return run("submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", step, `{"account":"a","amount":1}`)
	}
	run("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	submit("sent").want(t, 0)
	<-service.keys

	node.interrupt()
	eventually(t, "the node refuses new work", func() bool { return run("task", "open", "other", "-b", "usd_cents=1").code == int(cli.ExitUnreachable) })
	refused := submit("new").want(t, int(cli.ExitUnreachable))
	refused.wantStderr(t, "the node is stopping")
	for _, r := range []cmdResult{refused, run("ledger", "status").want(t, 0), run("doctor")} {
		if text := r.out + r.err; !strings.Contains(text, "node is stopping") || strings.Contains(text, "effectd serve") || strings.Contains(text, "not dispatching") {
			t.Errorf("output = %q, want it to report the stop, and not to suggest a start", text)
		}
	}
	if !background.IsStopping(dir) {
		t.Error("IsStopping = false, want true, so that effectd stop sends no second signal")
	}
	run("pause", "--reason", "test").want(t, 0)
	run("user", "remove-token", "operator", token.Token).want(t, 0)
	close(service.open)
	if code := node.wait(t); code != 0 {
		t.Errorf("exit code = %d, want 0\n%s", code, node.errs)
	}
}

// A correction during a stop is applied, or the command warns that the old request can still be sent.
func TestCorrectionsWhileNodeIsStopping(t *testing.T) {
	t.Parallel()
	const warning = "nothing was stopped; an earlier request that is waiting can still be sent, unless you run: effectd withdraw"
	dir, service := newLedgerDir(t), newBlockingService(t, "secret")
	edits := strings.NewReplacer("timeout: 30s", "timeout: 5m", "concurrency: 32", "concurrency: 1")
	writeFileInDir(t, dir, "operations/charge.yaml", edits.Replace(payments.Contract(service.URL)))
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/"+payments.Token, "secret")
	writeFileInDir(t, dir, "rows.csv", "step,account,amount\nwrong,a,7\n")
	node := serve(t, dir)
	run := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	submit := func(args ...string) cmdResult {
		return run(append([]string{"submit", "-t", "shop", "-o", "charge", "--run-id", "r"}, args...)...)
	}
	run("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	submit("--step", "sent", `{"account":"a","amount":1}`).want(t, 0)
	<-service.keys
	submit("--step", "wrong", `{"account":"a","amount":90}`).want(t, 0)

	node.interrupt()
	eventually(t, "the node refuses new work", func() bool { return run("task", "open", "other", "-b", "usd_cents=1").code == int(cli.ExitUnreachable) })
	submit("--replace", "--from", filepath.Join(dir, "rows.csv"), "--step-column", "step", "--yes").want(t, int(cli.ExitUnreachable)).wantStderr(t, warning)
	submit("--replace", "--step", "unknown", `{"account":"a","amount":9}`).want(t, int(cli.ExitUnreachable)).wantStderr(t, warning)
	submit("--replace", "--step", "wrong", `{"account":"a","amount":9}`).want(t, 0)
	waited := submit("--replace", "--step", "wrong", "--wait", "terminal", `{"account":"a","amount":8}`).want(t, int(cli.ExitUnreachable))
	waited.wantStderr(t, "the ledger has accepted the request")
	if strings.Contains(waited.err, warning) {
		t.Errorf("stderr = %q, want no warning after an applied correction", waited.err)
	}
	if got := run("get", "--run-id", "r", "--step", "wrong", "--json").want(t, 0).out; !strings.Contains(got, `"attempts":3`) {
		t.Errorf("step = %s, want an attempt for each correction", got)
	}
	close(service.open)
	if code := node.wait(t); code != 0 {
		t.Errorf("exit code = %d, want 0\n%s", code, node.errs)
	}
}
