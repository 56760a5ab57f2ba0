package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When two nodes each have their own configuration files, a change that is applied on either node
// takes effect, regardless of which node is the leader. The other node then reports that its files
// are outdated. It can either fetch the new revision from the log, or overwrite that revision with
// its own files.
func TestConfigRevisionsAcrossTwoNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "first")
	first := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	first("init", "--nats", "nats://127.0.0.1:1").want(t, 1)
	server, url := startNATS(t, first("nats-config", "--store", t.TempDir()).want(t, 0).out)
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig)
	first("init", "--nats", url).want(t, 0)
	setUpChargeService(t, dir)
	key := filepath.Join(dir, "keys", "ledger.nk")
	leader := serve(t, dir, "--nats", url, "--nkey", key)
	first("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)

	other := filepath.Join(t.TempDir(), "second")
	second := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", other)...) }
	second("join", "--nats", url, "--nkey", key).want(t, 0)
	for _, name := range []string{"users.yaml", "policy.cedar", "operations", "keys"} {
		if out, err := exec.Command("cp", "-a", filepath.Join(dir, name), other+"/").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	writeFileInDir(t, other, "effectd.yaml", singleReplicaConfig)
	standby := serveInChildProcess(t, other, "--nats", url, "--nkey", key)
	writeFileInDir(t, other, "policy.cedar", "@id(\"none\")\nforbid (principal, action, resource);\n")
	if a := decodeJSON[appliedPolicy](t, second("policy", "apply", "--json").want(t, 0)); a.Revision != 2 || !a.Changed {
		t.Errorf("applied by a standby: %+v", a)
	}
	first("policy", "apply").want(t, 1).wantStderr(t, "revision 1", "revision 2", "effectd policy fetch", "--replace")
	if r := first("ledger", "status").want(t, 0); !strings.Contains(r.out, "policy.cedar is based on revision 1") {
		t.Error(r.out)
	}
	if r := first("doctor"); !strings.Contains(r.out, "→ update the files from the log: effectd policy fetch") {
		t.Error(r.out)
	}
	writeFileInDir(t, dir, "policy.cedar", "permit (principal, action, resource); // mine\n")
	first("policy", "apply").want(t, 1).wantStderr(t, "+ permit (principal, action, resource); // mine\n", "- forbid (principal, action, resource);\n", "effectd policy fetch")
	first("policy", "fetch").want(t, 0)
	if text, err := os.ReadFile(filepath.Join(dir, "policy.cedar")); err != nil || !strings.Contains(string(text), `@id("none")`) {
		t.Errorf("%s %v", text, err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "policy.cedar.before")); err != nil || !strings.HasSuffix(string(text), "// mine\n") {
		t.Errorf("%s %v", text, err)
	}
	first("policy", "apply").want(t, 0)

	second("user", "remove", "executor").want(t, 0)
	first("user", "remove", "approver").want(t, 1).wantStderr(t, "nothing was changed", "effectd policy fetch")
	if _, err := os.Stat(filepath.Join(dir, "keys", "approver.nk")); err != nil {
		t.Error("the key was deleted although the user was not removed")
	}
	if code := leader.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatal(leader.errs)
	}
	awaitLeader(t, "--data", other)
	denied := func() {
		t.Helper()
		r := second("submit", "--json", "-t", "shop", "-o", "charge", `{"account":"alice","amount":100}`)
		if !strings.Contains(r.out, string(wire.PolicyDenied)) {
			t.Errorf("%+v", r)
		}
	}
	denied()
	writeFileInDir(t, other, "policy.cedar", policy.Default)
	second("policy", "apply").want(t, 0)
	leader = serve(t, dir, "--nats", url, "--nkey", key)
	first("policy", "apply").want(t, 1)
	first("policy", "apply", "--replace").want(t, 0)
	denied()

	// Leave the file that a killed node leaves. After a real kill, the node's share of the reads would
	// wait for most of the long failover timeout.
	published := readFile(t, filepath.Join(other, "node.json"))
	if code := standby.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatal(standby.errs)
	}
	writeFileInDir(t, other, "node.json", published)
	awaitLeader(t, "--data", dir)
	second("doctor").wantStdout(t, "not running in this directory; node ")
	if code := leader.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Error(leader.errs)
	}
	second("doctor").wantStdout(t, "not running in this directory, and no other node", "effectd serve --data")
	server.signalAndWait(t, syscall.SIGTERM)
}
