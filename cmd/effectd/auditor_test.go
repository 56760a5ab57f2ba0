package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newExampleLedgerDir creates a ledger with the example "note" operation, and returns its data
// directory. The text of a note is not stored anywhere in the ledger except in the payload.
func newExampleLedgerDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--example", "--data", dir).want(t, 0)
	return dir
}

// An auditor without log access can see effects and their outcomes, but no command reveals a
// payload.
func TestAuditorWithoutLogAccessCannotSeePayloads(t *testing.T) {
	t.Parallel()
	dir := newExampleLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	serve(t, dir)
	do("user", "add", "--role", "producer", "--no-log", "wrong").want(t, 1).wantStderr(t, "only for users with the auditor role")
	do("user", "add", "--role", "auditor", "--no-log", "blind").want(t, 0).wantStdout(t, "has loaded the user")
	do("task", "open", "press", "-b", "notes=3", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "press", "-o", "note", "--run-id", "r", "--causal-id", "c", "--wait", "terminal", `{"name":"a","text":"needle"}`).want(t, 0)
	effect := []string{"--run-id", "r", "--causal-id", "c"}
	if r := do(append([]string{"history", "--json", "--as", "auditor"}, effect...)...); !strings.Contains(r.out, "needle") {
		t.Fatalf("an auditor with log access cannot see the payload: %s", r.out)
	}
	id := jsonField(t, do(append([]string{"get", "--json"}, effect...)...).want(t, 0), "effect_id")
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"get", id, "--json"}, 0, "settled"},
		{[]string{"list", "--json"}, 0, id},
		{[]string{"history", id}, 0, "settled"},
		{[]string{"history", id, "--json"}, 0, `"redacted":true`},
		{[]string{"receipt", id, "--out", receipt}, 0, "rc_"},
		{[]string{"denials"}, 0, ""},
		{[]string{"ledger", "usage"}, 0, ""},
		{[]string{"export", "--effect", id}, 1, "not allowed to read payloads"},
		{[]string{"export"}, 1, "not allowed to read the log"},
		{[]string{"verify"}, 1, "not allowed to read the log"},
		{[]string{"replay"}, 1, "not allowed to read the log"},
		{[]string{"watch"}, 1, "not allowed to read the log"},
	} {
		r := do(append(c.args, "--as", "blind")...)
		if r.code != c.code || !strings.Contains(r.out+r.err, c.says) || strings.Contains(r.out+r.err, "needle") {
			t.Errorf("%v: exit code %d, want %d with %q and without the payload:\n%s%s", c.args, r.code, c.code, c.says, r.out, r.err)
		}
	}
	key := strings.TrimSpace(do("keys", "--ledger").want(t, 0).out)
	effectd(t, "verify", "--passport", receipt, "--key", key).want(t, 0)
	effectd(t, "witness", "--once", "--state", filepath.Join(t.TempDir(), "head"), "--key", key, "--data", dir, "--as", "blind").want(t, 0)
}

func jsonField(t *testing.T, r cmdResult, name string) string {
	t.Helper()
	text, _ := decodeJSON[map[string]any](t, r)[name].(string)
	return text
}

// The `doctor` command warns if an auditor could bypass the policy by reading hidden payloads
// directly from the log.
func TestDoctorWarnsAboutAuditorLogAccess(t *testing.T) {
	t.Parallel()
	dir := newExampleLedgerDir(t)
	effectd(t, "user", "add", "--role", "auditor", "--no-log", "blind", "--data", dir).want(t, 0)
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); strings.Contains(r.out, "can read every") {
		t.Errorf("doctor warns about an auditor who may observe:\n%s", r.out)
	}
	file := filepath.Join(dir, "policy.cedar")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append(text, "\nforbid (principal in Role::\"auditor\", action == Action::\"observe\", resource);\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if r := effectd(t, "doctor", "--data", dir).want(t, 0).wantStdout(t, "main/auditor can read every unprotected payload", "observe these operations: note"); strings.Contains(r.out, "main/blind") {
		t.Errorf("doctor warns about an auditor without log access:\n%s", r.out)
	}
}
