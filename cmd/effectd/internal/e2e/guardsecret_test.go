package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// wantNowhere checks that no file of the ledger, and no export, has the argument or its plain digest.
func (p guardedProject) wantNowhere(t *testing.T, text string) {
	t.Helper()
	out := t.TempDir()
	p.run(t, "export", "--out", filepath.Join(out, "log.jsonl"))
	p.run(t, "stop")
	digest := string(events.DigestBytes([]byte(`{"text":"` + text + `"}`)))
	for file, content := range readFilesBelow(t, p.data, out) {
		if strings.Contains(file+content, text) || strings.Contains(file+content, digest) {
			t.Errorf("%s has %q or its plain digest, want neither", file, text)
		}
	}
}

func (p guardedProject) wantVersion(t *testing.T, step string, want int64) {
	t.Helper()
	if got := p.effect(t, step).Version; got != want {
		t.Fatalf("the step %s has version %d of its operation, want %d", step, got, want)
	}
}

const policyThatReadsArguments = `
forbid (principal, action, resource) when { context.payload has arguments && context.payload.arguments like "*rm -rf*" };
`

func (p guardedProject) editPolicy(t *testing.T, change func(string) string) {
	t.Helper()
	editFile(t, filepath.Join(p.data, "policy.cedar"), change)
}

func TestGuardKeepsArgumentsOutOfTheLog(t *testing.T) {
	t.Parallel()
	const secret = "correct-horse"
	p := newGuardedProject(t)
	s := p.start(t, "--allow", "put,fail")
	s.call("put", "allowed", secret, "Done")
	s.call("fail", "error", secret, "may have changed something")
	p.run(t, "keys", "rotate", "payloads")
	s.call("fail", "error again", secret, "waiting for approval")
	p.run(t, "pending").wantStdout(t, "text "+secret, string(p.effect(t, "error").EffectID))
	s.call("pay", "asked", secret, "waiting for approval")
	p.approve(t, "asked")
	s.call("pay", "asked", secret, "Done")
	s.end()

	s = p.start(t, "--allow", "put")
	s.call("put", "allowed", secret, "That call was sent, and the tool returned a result")
	s.call("put", "allowed", "other", "other arguments")
	s.end()
	p.wantPerformed(t, secret, 3)
	anywhere := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": filepath.Dir(p.data)}}
	anywhere.run(t, "payload", "shred", "--yes", string(p.effect(t, "allowed").EffectID)).want(t, 0)
	p.run(t, "list", "--search", p.dir).wantStdout(t, "shop/put", "allowed", p.dir)
	p.run(t, "operation", "check", filepath.Join(p.data, "operations", "guard.yaml"))
	p.run(t, "verify")
	p.wantNowhere(t, secret)
}

func TestGuardReplacesItsFilesUnlessThePolicyReadsArguments(t *testing.T) {
	t.Parallel()
	p := newGuardedProject(t)
	p.run(t, "init")
	p.start(t).call("pay", "set-up", "0", "waiting for approval")
	p.editPolicy(t, func(text string) string { return text + policyThatReadsArguments })
	effectd(t, "policy", "check", "--data", p.data).want(t, 1).wantStderr(t, `add arguments to "exposes"`)

	// A ledger that has the policy before its first guard gets the files of earlier releases.
	plain := newGuardedProject(t)
	plain.run(t, "init")
	plain.editPolicy(t, func(text string) string { return text + policyThatReadsArguments })
	writeFileInDir(t, filepath.Join(plain.data, "operations"), "shell.yaml", `{name: shell, version: 1, resource: shell, adapter: {kind: caller}, exposes: [arguments],
  input: {type: object, additionalProperties: false, properties: {arguments: {type: string}}}}`)
	p = plain
	running := p.start(t, "--allow", "put,fail")
	running.call("fail", "unknown", "1", "may have changed something")
	running.call("pay", "waiting", "2", "waiting for approval")
	p.start(t, "--allow", "put").call("put", "forbidden", "rm -rf", "the policy denied it")
	p.wantVersion(t, "unknown", 1)
	p.run(t, "operation", "check", filepath.Join(p.data, "operations", "guard.yaml"))
	effectd(t, "doctor", "--json", "--data", p.data).want(t, 1).wantStdout(t, "of guard keeps the arguments", "of guard-allowed keeps", "reads them")

	p.editPolicy(t, func(text string) string { return strings.Replace(text, policyThatReadsArguments, "\n", 1) })
	p.start(t, "--allow", "put").call("put", "still forbidden", "rm -rf", "the policy denied it")
	p.run(t, "policy", "apply", "--yes")
	edited := filepath.Join(p.data, "operations", "guard.yaml")
	editFile(t, edited, func(text string) string { return text + "# mine\n" })
	p.start(t, "--allow", "fail").call("fail", "unknown again", "1", "waiting for approval")
	effectd(t, "doctor", "--json", "--data", p.data).want(t, 1).wantStdout(t, "of guard keeps the arguments")
	editFile(t, edited, func(text string) string { return strings.TrimSuffix(text, "# mine\n") })
	p.start(t, "--allow", "fail").call("fail", "unknown once more", "1", "waiting for approval")
	p.wantVersion(t, "unknown again", 1)
	p.wantVersion(t, "unknown once more", 2)
	p.wantPerformed(t, "1", 1)
	p.run(t, "doctor")

	// A running guard finishes its earlier write, and uses the new version for the next one.
	p.approve(t, "waiting")
	running.call("pay", "waiting", "2", "Done")
	running.call("put", "later", "correct-horse", "Done")
	running.end()

	// The registered version 1 must not make a rule look valid that can no longer match.
	p.editPolicy(t, func(text string) string { return text + policyThatReadsArguments })
	effectd(t, "policy", "apply", "--yes", "--data", p.data).want(t, 1).wantStderr(t, `"version: 3"`)
	for _, name := range []string{"guard.yaml", "guard-allowed.yaml"} {
		editFile(t, filepath.Join(p.data, "operations", name), strings.NewReplacer("version: 2", "version: 3", "exposes: [", "exposes: [arguments, ").Replace)
	}
	p.run(t, "policy", "apply", "--yes")
	s := p.start(t, "--allow", "put")
	s.call("put", "forbidden again", "rm -rf", "the policy denied it")
	s.call("put", "listed", "page-17", "Done")
	p.run(t, "list", "--search", "PAGE-17").wantStdout(t, "text page-17")
	p.run(t, "doctor")
	p.run(t, "verify")
	p.wantNowhere(t, "correct-horse")
}

func TestGuardGivesTheRootKeyOnlyToItsNode(t *testing.T) {
	t.Parallel()
	p, backup := newGuardedProject(t), filepath.Join(t.TempDir(), "backup")
	key := writeFileInDir(t, p.dir, "root.key", strings.Repeat("k", 32))
	p.run(t, "init")
	editFile(t, filepath.Join(p.data, "effectd.yaml"), func(text string) string { return text + "backup: " + backup + "\n" })
	p.env = []string{"EFFECTD_ROOT_KEY_FILE=root.key", "EFFECTD_ROOT_KEY_PREVIOUS=" + strings.Repeat("p", 32), "EFFECTD_BACKUP_KEYS=true"}
	s := p.start(t, "--allow", "fail")
	s.call("fail", "unknown", "1", "may have changed something")
	for pid, want := range map[int]int{p.nodePID(): 3, p.serverPID(): 0} {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		if got := strings.Count(string(env), "EFFECTD_ROOT_KEY") + strings.Count(string(env), "EFFECTD_BACKUP_KEYS"); err != nil || got != want {
			t.Errorf("the environment %q (%v) has %d variables of the root key, want %d", env, err, got, want)
		}
	}
	s.end()
	p.run(t, "stop")

	// The restored ledger has no marks, but its keyring lets it recognize the unknown call.
	p.data = newGuardedProject(t).data
	owner := invocation{env: map[string]string{"EFFECTD_ROOT_KEY_FILE": key}}
	owner.run(t, "recover", "--data", p.data, "--from", backup, "--accept-loss").want(t, 0)
	for _, user := range []string{"operator", "approver", "auditor", "guard", "guard-executor"} {
		p.run(t, "user", "rotate", user)
	}
	p.run(t, "ledger", "confirm-place", "--allow", "guard", "--allow", "guard-allowed")
	s = p.start(t, "--allow", "fail")
	s.call("fail", "unknown", "1", "Not performed now", "That call returned an error")
	s.call("fail", "again", "1", "waiting for approval")
	p.wantPerformed(t, "1", 1)
}

func TestGuardOfRelease10RunsBesideANewOne(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p, before := newGuardedProject(t), newGuardedProject(t)
	before.dir, before.data, before.program = p.dir, p.data, release10.build(t)
	old := before.start(t, "--allow", "put,fail")
	old.call("fail", "before", "1", "may have changed something")
	old.call("put", "done", "2", "Done")

	s := p.start(t, "--allow", "put,fail")
	s.call("put", "done", "2", "That call was sent, and the tool returned a result")
	s.call("fail", "new", "correct-horse-new", "may have changed something")
	old.call("fail", "old", "correct-horse-old", "may have changed something")
	p.wantVersion(t, "old", 2)
	old.call("fail", "new", "correct-horse-new", "the same tool and arguments", "keep the same step")
	s.call("fail", "old", "correct-horse-old", "That call returned an error")
	if err := os.RemoveAll(filepath.Join(p.data, "undelivered")); err != nil { // so that only the ledger recognizes the calls
		t.Fatal(err)
	}
	for i, session := range []*guardSession{old, s} {
		for _, text := range []string{"1", "correct-horse-new", "correct-horse-old"} {
			step := fmt.Sprint("again ", i, text[len(text)-1:])
			session.call("fail", step, text, "waiting for approval")
			p.awaitState(t, step, wire.StatePrepared)
			p.wantPerformed(t, text, 1)
		}
	}
	old.end()
	s.end()
	p.run(t, "doctor")
	p.run(t, "verify")
	p.wantNowhere(t, "correct-horse-old")
}

func TestGuardReplacesNoOperationThatTheOwnerHasChanged(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format5.tgz"), "guard")
	p := guardedProject{dir: filepath.Join(dir, "project"), data: filepath.Join(dir, "ledger")}
	edited := filepath.Join(p.data, "operations", "guard.yaml")
	editFile(t, edited, strings.NewReplacer("version: 1", "version: 2", "expires: 1h", "expires: 2h").Replace)
	want := readFile(t, edited)
	serve(t, p.data)
	p.run(t, "operation", "retire", "guard-allowed", "1", "--yes")

	p.start(t, "--allow", "put").call("put", "retired", "retired", "Not performed", "operation_retired")
	p.wantPerformed(t, "retired", 0)
	if got := readFile(t, edited); got != want {
		t.Errorf("the edited file = %s, want %s", got, want)
	}
	effectd(t, "doctor", "--json", "--data", p.data).want(t, 1).wantStdout(t, "version 2 of guard keeps the arguments")
}

// A client that drops the variable would use another ledger, which lacks the steps.
func TestGuardNamesTheLedgerThatAVariableSelects(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	user := invocation{dir: t.TempDir(), env: map[string]string{"HOME": home}}
	writeFileInDir(t, user.dir, ".mcp.json", `{"mcpServers":{"shop":{"command":"shop"}}}`)
	if got := user.run(t, "guard", ".mcp.json").want(t, 0).out; strings.Contains(got, `"--data"`) {
		t.Errorf("the preview = %s, want no --data for the default ledger", got)
	}
	user.env["XDG_STATE_HOME"] = filepath.Join(home, "state")
	for _, dir := range []string{".local/state", "state"} {
		if err := os.MkdirAll(filepath.Join(home, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		effectd(t, "init", "--data", filepath.Join(home, dir, "effectd")).want(t, 0)
	}
	user.run(t, "guard", ".mcp.json").want(t, 0).wantStdout(t, `"~/state/effectd"`)
}
