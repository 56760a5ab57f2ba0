package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// writeChargeVersion writes another version of the charge operation, with the given cost.
func writeChargeVersion(t *testing.T, dir, version, cost string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "operations", "charge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "operations/charge-"+version+".yaml", strings.NewReplacer("version: 1", "version: "+version,
		"usd_cents: payload.amount}", "usd_cents: '"+cost+"'}").Replace(string(text)))
}

// Only a command that is documented to reload applies a draft, and it lists what it loaded.
func TestCommandsLeaveDraftsAlone(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	writeChargeVersion(t, dir, "2", "payload.amount")
	tiertest.Pick(serve, serveInChildProcess, serveInChildProcess)(t, dir)
	run := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string { return text + "\n// draft\n" })
	editFile(t, filepath.Join(dir, "users.yaml"), func(text string) string { return strings.Replace(text, "role: auditor", "role: operator", 1) })
	editFile(t, filepath.Join(dir, "users.yaml"), func(text string) string { return strings.Replace(text, "principal: approver", "principal: draft", 1) })
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\npermit_ttl: 77s\n" })
	writeChargeVersion(t, dir, "3", "payload.amount")

	token := decodeJSON[struct {
		ID string `json:"id"`
	}](t, run("user", "token", "producer", "--json"))
	run("user", "remove-token", "producer", token.ID)
	run("user", "rotate", "auditor")
	effectd(t, "user", "rotate", "draft", "--data", dir).want(t, 1).wantStderr(t, "the log does not have main/draft")
	run("keys", "rotate", "heads")
	run("keys", "rotate", "payloads")
	run("operation", "retire", "charge", "1")
	var node nodefile.Info
	if readJSON(t, filepath.Join(dir, "node.json"), &node); node.PolicyRevision != 1 || node.LimitsRevision != 1 || node.UsersRevision != 2 {
		t.Errorf("revisions of the policy, limits and users = %d, %d, %d; want 1, 1, 2", node.PolicyRevision, node.LimitsRevision, node.UsersRevision)
	}

	run("user", "add", "bob", "--role", "approver").wantStdout(t, "limits revision 2", "changed user main/auditor (operator)",
		"new user main/bob (approver)", "policy revision 2", "operation charge version 3")
	if again := run("policy", "apply"); strings.Contains(again.out, "loaded") {
		t.Errorf("output = %q, want nothing loaded", again.out)
	}
}

// A new version is refused if an expression can never be evaluated, and loads with a warning if the
// expression fails only for some payloads.
func TestReloadExaminesNewVersions(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	writeChargeVersion(t, dir, "2", "payload.amout")
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "charge-2.yaml", "cannot be evaluated for every payload")
	if got := decodeJSON[wire.List[wire.Operation]](t, effectd(t, "operation", "list", "--data", dir, "--json").want(t, 0)).Items; len(got) != 1 {
		t.Errorf("%d versions are registered, want 1", len(got))
	}
	stopNode(t, node)
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "charge-2.yaml")
	effectd(t, serveArgs(dir, nil)...).want(t, 1).wantStderr(t, "charge-2.yaml")

	writeChargeVersion(t, dir, "2", "payload.amount")
	serve(t, dir)
	writeChargeVersion(t, dir, "3", `100 / (payload.account == "" ? 0 : payload.amount - 1)`)
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStdout(t, "operation charge version 3").wantStderr(t, "warning", "charge-3.yaml", "cannot be evaluated")
}

// Commands find the user list in the configuration directory, and refuse to change it.
func TestUsersInConfigDirectory(t *testing.T) {
	t.Parallel()
	dir, config := newLedgerDir(t), t.TempDir()
	for _, name := range []string{"users.yaml", "policy.cedar"} {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(config, name)); err != nil {
			t.Fatal(err)
		}
	}
	writeFileInDir(t, config, "effectd.yaml", "revision: 1\n")
	serve(t, dir, "--config", config, "--watch")
	effectd(t, "ledger", "status", "--data", dir).want(t, 0)
	effectd(t, "doctor", "--data", dir).want(t, 0)
	effectd(t, "user", "token", "producer", "--data", dir).want(t, 0)
	for _, args := range [][]string{{"add", "bob", "--role", "approver"}, {"remove", "producer"}, {"rotate", "producer"}} {
		effectd(t, append([]string{"user"}, append(args, "--data", dir)...)...).want(t, 1).wantStderr(t, "in the configuration directory")
	}
	if exists(filepath.Join(dir, "users.yaml")) || exists(filepath.Join(dir, "keys", "bob.nk")) {
		t.Error("a refused command wrote to the data directory, want no change")
	}
	editFile(t, filepath.Join(config, "policy.cedar"), func(text string) string { return text + "\n// draft\n" })
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "revision: 2")
	effectd(t, "ledger", "status", "--data", dir).want(t, 1).wantStdout(t, "policy.cedar are ignored")
}

// A linkedConfig is a configuration directory whose policy is a symbolic link.
type linkedConfig struct {
	t                   *testing.T
	dir, source, policy string
}

// newLinkedConfig returns a configuration directory with the policy of a data directory.
func newLinkedConfig(t *testing.T, data string) linkedConfig {
	t.Helper()
	c := linkedConfig{t: t, dir: t.TempDir(), source: t.TempDir()}
	policy, err := os.ReadFile(filepath.Join(data, "policy.cedar"))
	if err := errors.Join(err, os.Mkdir(filepath.Join(c.dir, "operations"), 0o700),
		os.Symlink(filepath.Join(c.source, "policy.cedar"), filepath.Join(c.dir, "policy.cedar"))); err != nil {
		t.Fatal(err)
	}
	c.policy = string(policy)
	return c
}

// deploy writes a revision, and a policy that ends with the comment.
func (c linkedConfig) deploy(revision int, comment string) {
	c.t.Helper()
	writeFileInDir(c.t, c.source, "policy.cedar", c.policy+"// "+comment+"\n")
	writeFileInDir(c.t, c.dir, "effectd.yaml", fmt.Sprintf("revision: %d\n", revision))
}

// Files from before the last revision change nothing, even on a node that does not watch them.
func TestLowerRevisionIsOutdatedWithoutWatch(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	config := newLinkedConfig(t, dir)
	config.deploy(2, "two")
	node := serve(t, dir, "--config", config.dir, "--watch")
	effectd(t, "operation", "retire", "charge", "1", "--data", dir).want(t, 1).wantStderr(t, "retired.yaml was not changed")
	stopNode(t, node)

	config.deploy(1, "one")
	serve(t, dir, "--config", config.dir)
	effectd(t, "policy", "show", "--data", dir).want(t, 0).wantStdout(t, "// two")
	effectd(t, "policy", "apply", "--replace", "--data", dir).want(t, 1).wantStderr(t, "revision 2 has been applied")
	config.deploy(2, "an edit of two")
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStdout(t, "policy revision 3")
	config.deploy(3, "three")
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStdout(t, "configuration revision 3")
	config.deploy(2, "two")
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "revision 3 has been applied")
	effectd(t, "policy", "show", "--data", dir).want(t, 0).wantStdout(t, "// three")
}

// Confirming a recovery leaves the files of a revision as they are. With --watch the revision
// decides whether they are loaded, and otherwise --rules does.
func TestConfirmPlaceKeepsFilesOfRevision(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, isWatched := range []bool{true, false} {
		t.Run(fmt.Sprint("watch=", isWatched), func(t *testing.T) {
			t.Parallel()
			dir := newLedgerDir(t)
			config := newLinkedConfig(t, dir)
			flags := []string{"--config", config.dir, fmt.Sprint("--watch=", isWatched)}
			config.deploy(1, "one")
			stopNode(t, serve(t, dir, flags...))
			effectd(t, "recover", "--data", dir, "--accept-loss").want(t, 0)
			config.deploy(2, "two")
			writeFileInDir(t, config.dir, "operations/charge.yaml", payments.Contract("http://127.0.0.1:1"))
			effectd(t, "ledger", "confirm-place", "--data", dir, "--rules", "log").want(t, 0)
			if _, err := os.Readlink(filepath.Join(config.dir, "policy.cedar")); err != nil || !exists(filepath.Join(config.dir, "operations", "charge.yaml")) {
				t.Fatalf("the configuration directory was changed (%v), want it as it was", err)
			}

			serve(t, dir, flags...)
			operations := decodeJSON[wire.List[wire.Operation]](t, effectd(t, "operation", "list", "--data", dir, "--json").want(t, 0)).Items
			hasPolicy := strings.Contains(effectd(t, "policy", "show", "--data", dir).want(t, 0).out, "// two")
			if hasPolicy != isWatched || (len(operations) == 1) != isWatched {
				t.Fatalf("new policy loaded = %v, %d operations; want both loaded = %v", hasPolicy, len(operations), isWatched)
			}
			if !isWatched {
				effectd(t, "ledger", "status", "--data", dir).want(t, 1).wantStdout(t, "charge.yaml are ignored")
				effectd(t, "policy", "apply", "--replace", "--data", dir).want(t, 0).wantStdout(t, "operation charge version 1")
			}
		})
	}
}
