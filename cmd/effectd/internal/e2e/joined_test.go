package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// With only the ledger's key and an operator's, the users and rules can be read and changed on nodes
// that started with empty directories, and none of the commands changes anything else.
func TestRulesCanBeManagedAfterEveryNodeIsReplaced(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	in := func(dir string) func(...string) cmdResult {
		return func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	}
	store, firstDir, secondDir, thirdDir := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	first, second, third := in(firstDir), in(secondDir), in(thirdDir)
	config := first("nats-config", "--store", store).want(t, 0).out
	server, url := startNATS(t, config)
	t.Cleanup(func() { server.signalAndWait(t, syscall.SIGTERM) })
	writeFileInDir(t, firstDir, "effectd.yaml", singleReplicaConfig+"permit_ttl: 7m\nrequest_bytes: 300MiB\nfeed_bytes: 2GiB\n")
	first("init", "--nats", url).want(t, 0)
	for name, version := range map[string]string{"old.yaml": "1", "new.yaml": "2"} {
		writeFileInDir(t, firstDir, "operations/"+name, strings.NewReplacer("ROOT", t.TempDir(), "version: 1", "version: "+version).Replace(node.NoteContract))
	}
	ledgerKey := writeTempFile(t, "ledger.nk", readFile(t, filepath.Join(firstDir, "keys", "ledger.nk")))
	operatorKey := writeTempFile(t, "operator.nk", readFile(t, filepath.Join(firstDir, "keys", "operator.nk")))
	on := []string{"--nats", url, "--nkey", ledgerKey}
	start := func(dir string) *backgroundCmd {
		return withRootKey(testRootKey).serve(t, dir, append(on, "--bootstrap")...)
	}
	status := func() wire.Status {
		return decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--nats", url, "--nkey", operatorKey))
	}
	original := start(firstDir)
	first("operation", "retire", "note", "1").want(t, 0)
	users, limits := first("user", "list").want(t, 0).out, status().Limits
	for _, dir := range []string{secondDir, thirdDir} {
		writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig)
	}
	eventually(t, "a head is published", func() bool {
		return slices.ContainsFunc(status().Marks, func(m wire.MarkStatus) bool { return m.Name == "heads" && m.Seq > 0 })
	})
	node := start(secondDir)
	eventually(t, "the second node has the signing key", func() bool { return exists(filepath.Join(secondDir, "keys", "heads.key")) })
	stopNode(t, original)
	if err := os.RemoveAll(firstDir); err != nil {
		t.Fatal(err)
	}
	awaitLeader(t, "--nats", url, "--nkey", operatorKey)
	if status().Heads.Size == 0 {
		t.Error("the new leader reports no signed head, want the previous leader's")
	}

	// Before a fetch, reads come from the log, and changes are refused without a trace.
	if got := second("user", "list").want(t, 0).out; got != users {
		t.Errorf("user list =\n%s\nwant\n%s", got, users)
	}
	if r := second("nats-config", "--store", store).want(t, 0); r.out != config || r.err != "" {
		t.Errorf("nats-config =\n%s%s\nwant the original configuration and no warning", r.err, r.out)
	}
	second("nats-config").want(t, 0).wantStderr(t, "no store_dir")
	for _, command := range []string{"user add shop --role producer", "user remove producer", "user rotate producer", "user token producer",
		"user invite approver", "policy apply", "policy check"} {
		second(strings.Fields(command)...).want(t, 1).wantStderr(t, "effectd policy fetch --data "+secondDir)
	}
	second("doctor").want(t, 0).wantStdout(t, "effectd policy fetch")
	second("policy", "show").want(t, 0)
	stopNode(t, start(thirdDir))
	third("nats-config").want(t, 1).wantStderr(t, "--nkey FILE")
	third("keys", "rotate", "ledger").want(t, 1).wantStderr(t, "--nkey FILE")
	third("nats-config", "--nkey", ledgerKey).want(t, 1).wantStderr(t, "effectd policy fetch")
	third("policy", "fetch").want(t, 4).wantStderr(t, "--nats URL --nkey FILE")
	for _, dir := range []string{secondDir, thirdDir} {
		for _, name := range []string{"users.yaml", "keys/ledger.nk", "keys/shop.nk"} {
			if exists(filepath.Join(dir, name)) {
				t.Errorf("a refused command created %s in %s", name, dir)
			}
		}
	}

	writeFileInDir(t, thirdDir, "users.yaml", "users: []\n") // as an earlier version could leave it
	third(append([]string{"policy", "fetch"}, on...)...).want(t, 0)
	second("policy", "fetch").want(t, 0).wantStdout(t, "note.yaml", "note@1.yaml", "policy.cedar", "users.yaml")
	second("policy", "fetch").want(t, 0).wantStdout(t, "already match")
	second("doctor").want(t, 0)
	editFile(t, filepath.Join(secondDir, "policy.cedar"), func(text string) string { return text + "// changed\n" })
	editFile(t, filepath.Join(secondDir, "operations", "note.yaml"), func(text string) string { return strings.Replace(text, "version: 2", "version: 3", 1) })
	second("policy", "apply", "--replace").want(t, 0).wantStdout(t, "policy revision 2", "operation note version 3")
	second("user", "add", "shop", "--role", "producer").want(t, 1).wantStderr(t, "has loaded the user", "effectd nats-config", "--store")
	second("user", "token", "producer").want(t, 0)
	writeFileInDir(t, secondDir, "keys/operator.nk", readFile(t, operatorKey))
	second("doctor").want(t, 0)
	config = second("nats-config", "--store", store).want(t, 0).wantStdout(t, "main/shop", "main/producer").out

	// The third node's files are outdated now.
	third("nats-config", "--store", store, "--nkey", ledgerKey).want(t, 0).wantStderr(t, "not compared with the log")
	stopNode(t, node)
	start(thirdDir)
	third("user", "list").want(t, 0).wantStdout(t, "main/shop")
	if got := third("nats-config", "--store", store).want(t, 0).out; got != config {
		t.Errorf("nats-config with outdated files =\n%s\nwant\n%s", got, config)
	}
	editFile(t, filepath.Join(thirdDir, "users.yaml"), func(text string) string { return strings.Replace(text, "principal: auditor", "principal: other", 1) })
	third("nats-config", "--store", store).want(t, 0).wantStderr(t, "locks out main/auditor, main/shop")
	third("nats-config", "--store", store, "--nkey", filepath.Join(secondDir, "keys", "shop.nk")).want(t, 0).wantStderr(t, "locks out the running node")
	third("keys", "rotate", "ledger").want(t, 0).wantStdout(t, "--store")
	if !exists(ledgerKey + ".next") {
		t.Error("keys rotate ledger did not rotate the running node's key")
	}

	// A watched directory changes only at its source.
	watched, watching := t.TempDir(), t.TempDir()
	writeFileInDir(t, watched, "effectd.yaml", singleReplicaConfig)
	draft := writeFileInDir(t, watched, "policy.cedar", "// draft\n")
	withRootKey(testRootKey).serve(t, watching, append(on, "--bootstrap", "--config", watched, "--watch")...)
	in(watching)("policy", "fetch").want(t, 0).wantStdout(t, "users.yaml").wantStderr(t, "Only the users")
	if readFile(t, draft) != "// draft\n" || exists(filepath.Join(watched, "operations")) {
		t.Error("policy fetch changed a watched directory")
	}
	in(watching)("ledger", "confirm-place", "--show").want(t, 0)

	// A node that has started with fetched files has kept the limits that its settings do not name.
	if got := status().Limits; got != limits {
		t.Errorf("limits = %+v, want %+v", got, limits)
	}
	wantStreamSizes(t, url, ledgerKey, map[string]int64{wire.RequestStream: 300 << 20, wire.FeedStream: 2 << 30})
}

func wantStreamSizes(t *testing.T, url, ledgerKey string, want map[string]int64) {
	t.Helper()
	key, err := client.ReadKey(ledgerKey)
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(url, nats.Nkey(public, key.Sign), nats.CustomInboxPrefix("_INBOX._.ledger"), nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	for name, size := range want {
		stream, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if got := stream.CachedInfo().Config.MaxBytes; got != size {
			t.Errorf("size of %s = %d, want %d", name, got, size)
		}
	}
}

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
