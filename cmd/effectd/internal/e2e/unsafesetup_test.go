package e2e

import (
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded/home"
)

func TestPolicyWithIneffectiveRuleIsRefused(t *testing.T) {
	t.Parallel()
	dir := newExampleLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	serve(t, dir)
	file := filepath.Join(dir, "policy.cedar")
	original := readFile(t, file)
	for rule, safeForm := range map[string]string{
		`@required_approvals("2") forbid (principal, action == Action::"commit", resource);`:           "use @approvals",
		`forbid (principal, action == Action::"commit", resource) when { context.payload.name == 7 };`: "a value of type string",
	} {
		editFile(t, file, func(string) string { return original + rule })
		do("policy", "check").want(t, 1).wantStderr(t, safeForm)
		do("policy", "apply", "--yes").want(t, 1).wantStderr(t, safeForm)
		do("doctor").want(t, 1).wantStdout(t, safeForm)
		if shown := do("policy", "show").want(t, 0).out; strings.Contains(shown, rule) {
			t.Errorf("the log has the rule %s, want it refused", rule)
		}
	}
}

// A period with which the node already runs must not stop it, and a new one must not delete anything.
func TestNewRetentionInMinutesIsRefused(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setKeep := func(keep string) { writeFileInDir(t, dir, "effectd.yaml", "payload_keep: "+keep+"\n") }
	setKeep("6m")
	effectd(t, serveArgs(dir, nil)...).want(t, 1).wantStderr(t, "write 180d", "write 360s")
	fresh, config := t.TempDir(), t.TempDir()
	writeFileInDir(t, config, "effectd.yaml", "response_keep: 6m\n")
	effectd(t, append(serveArgs(fresh, nil), "--config", config, "--bootstrap=create")...).want(t, 1).wantStderr(t, "no ledger was created", "write 180d")
	forgetRetention(t, dir)
	for range 2 {
		node := serve(t, dir)
		effectd(t, "doctor", "--data", dir).want(t, 1).wantStdout(t, "write 180d")
		node.signalAndWait(t, syscall.SIGTERM)
	}
	setKeep("3m")
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "write 90d")
	effectd(t, serveArgs(dir, nil)...).want(t, 1).wantStderr(t, "write 90d", "deleted for good")
	setKeep("180s")
	serve(t, dir)
	effectd(t, "doctor", "--data", dir).want(t, 0)
}

// forgetRetention makes a directory look like an earlier release's, which may have run with any retention.
func forgetRetention(t *testing.T, dir string) {
	t.Helper()
	h, err := home.Open(dir, "")
	if err == nil {
		err = h.Rebase(func(b *home.Basis) { b.Minutes = nil })
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestAuditorOfAnotherTenantNeedsAGrant(t *testing.T) {
	t.Parallel()
	dir := newExampleLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	serve(t, dir)
	do("task", "open", "press", "-b", "notes=3", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "press", "-o", "note", "--run-id", "r", "--causal-id", "c", "--wait", "terminal", `{"name":"a","text":"needle"}`).want(t, 0)
	do("user", "add", "--tenant", "eu", "--role", "auditor", "local").want(t, 0).wantStdout(t, "log: true")
	do("user", "add", "--tenant", "eu", "--role", "auditor", "--log", "global").want(t, 0)
	do("user", "add", "--tenant", "eu", "--role", "operator", "--log", "wrong").want(t, 1).wantStderr(t, "only for users with the auditor role")
	do("user", "add", "--tenant", "eu", "--role", "auditor", "--log", "--no-log", "both").want(t, 2)
	for _, command := range []string{"export", "verify", "replay", "watch"} {
		do(command, "--as", "eu/local").want(t, 1).wantStderr(t, "not allowed to read the log")
	}
	do("export", "--as", "eu/global").want(t, 0).wantStdout(t, "needle")
	do("attention").want(t, 0)

	// A row without the setting grants nothing either, and has lost nothing.
	users := filepath.Join(dir, "users.yaml")
	editFile(t, users, func(text string) string { return strings.Replace(text, "  log: false\n", "", 1) })
	do("policy", "apply").want(t, 0)
	do("export", "--as", "eu/local").want(t, 1)
	do("attention").want(t, 0)

	editFile(t, users, func(text string) string { return strings.Replace(text, "  log: true\n", "", 1) })
	do("policy", "apply").want(t, 0)
	do("export", "--as", "eu/global").want(t, 1)
	do("attention").want(t, 1).wantStdout(t, "log_access", "eu/global", `"log: true"`)
	do("doctor").want(t, 0).wantStdout(t, "eu/global needs a grant")
	do("verify").want(t, 0)
}

func TestApproverSeesProtectedPayloadOnTheCommandLineAndInTheConsole(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	writeFileInDir(t, dir, "operations/note.yaml", `{name: note, version: 1, resource: note, exposes: [name], payload: protected,
  input: {type: object, required: [text], properties: {name: {type: string}, text: {type: string}}},
  adapter: {kind: file, root: "`+t.TempDir()+`", path: note.txt, content: payload.text}}`)
	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource); forbid (principal, action == Action::"commit", resource);`)
	node := serve(t, dir, "--console", "127.0.0.1:0", "--verbose")
	do("task", "open", "press", "-b", "effects=3", "--holder", "main/producer").want(t, 0)
	id := jsonField(t, do("submit", "-t", "press", "-o", "note", "--run-id", "r", "--step", "c", "--wait", "none", "--json", `{"name":"a","text":"needle"}`), "effect_id")
	wantPages := func(user string, want bool) {
		t.Helper()
		browser, console := followSignInLink(t, jsonField(t, do("console", "--as", user, "--json").want(t, 0), "url"))
		for _, path := range []string{"/effects/" + id, "/approvals/sign?effect=" + id} {
			reply := mustGet(browser.Get(console + path))(t)
			page := string(mustGet(io.ReadAll(reply.Body))(t))
			if err := reply.Body.Close(); err != nil || strings.Contains(page, "needle") != want {
				t.Errorf("%s for %s has the payload: %t, want %t (%v)", path, user, !want, want, err)
			}
		}
	}
	wantPages("approver", true)
	wantPages("operator", false)
	do("pending").want(t, 0).wantStdout(t, `protected: text "needle"`)
	do("approve", id, "--yes").want(t, 0).wantStderr(t, `text "needle"`)
	wantPages("approver", false)
	if out := do("export").want(t, 0).out + node.errs.String(); strings.Contains(out, "needle") {
		t.Errorf("the log or the node's output has the payload:\n%s", out)
	}
}
