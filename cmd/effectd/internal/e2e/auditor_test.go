package e2e

import (
	"bytes"
	"encoding/json/v2"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newExampleLedgerDir creates a ledger with a plain example "note" operation, and returns its data
// directory. The text of a note is not stored anywhere in the ledger except in the payload.
func newExampleLedgerDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--example", "--data", dir).want(t, 0)
	editFile(t, filepath.Join(dir, "operations", "note.yaml"), strings.NewReplacer("payload: protected", "payload: plain").Replace)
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

// The `doctor` command fails if an auditor could bypass the policy by reading hidden payloads
// directly from the log.
func TestDoctorReportsAuditorLogAccess(t *testing.T) {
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
	if r := effectd(t, "doctor", "--data", dir).want(t, 1).wantStdout(t, "main/auditor can read every unprotected payload", "observe these operations: note"); strings.Contains(r.out, "main/blind") {
		t.Errorf("doctor warns about an auditor without log access:\n%s", r.out)
	}
	// A rule that stops everything is not meant to hide payloads.
	editFile(t, file, func(string) string { return string(text) + "\nforbid (principal, action, resource);\n" })
	effectd(t, "doctor", "--data", dir).want(t, 0).wantStdout(t, "main/auditor can read every")
}

// newLedgerWithMovedArchive returns a stopped ledger whose archive has two segments and is not at
// the path that the log records, as for an auditor on another machine. It also returns that path,
// and an export of the log.
func newLedgerWithMovedArchive(t *testing.T) (dir, recorded, export string) {
	t.Helper()
	dir = newLedgerDir(t)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	recorded = addArchive(t, dir, "30d")
	do("archive", "enable")
	node := serve(t, dir)
	for _, task := range []string{"first", "second"} {
		do("task", "open", task, "-b", "usd_cents=1000", "--holder", "main/producer")
		do("archive", "run", "--keep", "0s")
	}
	export = do("export").out
	stopNode(t, node)
	if err := os.Rename(recorded, recorded+"-moved"); err != nil {
		t.Fatal(err)
	}
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return strings.Replace(text, recorded, recorded+"-moved", 1) })
	return dir, recorded, export
}

func TestAuditorNeedsOnlyURLAndKeyForArchivedLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, recorded, export := newLedgerWithMovedArchive(t)
	url := parseReadyLine(t, serve(t, dir)).NATSURL
	key := writeTempFile(t, "auditor.nk", readFile(t, filepath.Join(dir, "keys", "auditor.nk")))
	audit := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--nats", url, "--nkey", key)...)
	}
	audit("verify").want(t, 0).wantStdout(t, "Every rule holds.")
	audit("replay").want(t, 0).wantStdout(t, "first", "second")
	audit("watch", "--from", "1", "--type", "task-opened", "--count", "2").want(t, 0).wantStdout(t, "first", "second")
	if got := audit("export").want(t, 0).out; !strings.HasPrefix(got, export) {
		t.Errorf("the export is\n%s\nwant it to begin with\n%s", got, export)
	}
	audit("verify", "--archive-dir", t.TempDir()).want(t, 0).wantStderr(t, "through the ledger")

	// A copy that the auditor names is never passed over if it has been altered.
	if err := os.CopyFS(recorded, os.DirFS(recorded+"-moved")); err != nil {
		t.Fatal(err)
	}
	segments, _ := filepath.Glob(filepath.Join(recorded, "*.zst"))
	editFile(t, segments[0], func(text string) string { return text + "x" })
	audit("verify", "--archive-dir", recorded).want(t, 1).wantStderr(t, segments[0], "altered")
	audit("verify").want(t, 0).wantStderr(t, segments[0], "through the ledger")

	for _, archive := range []string{recorded, recorded + "-moved"} {
		if err := os.RemoveAll(archive); err != nil {
			t.Fatal(err)
		}
	}
	audit("verify").want(t, 4).wantStderr(t, "through the ledger also failed", recorded+"-moved")
}

// No command accepts archived entries that do not lead to the stream, whatever a node replies.
func TestAuditorDetectsForgedLogRead(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _, export := newLedgerWithMovedArchive(t)
	url, _ := startExternalServer(t, dir, copyStore(t, dir))
	audit := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk"))...)
	}
	audit("verify").want(t, 4).wantStderr(t, "no node serves log.read")

	keys, err := home.LoadServiceKeys(filepath.Join(dir, "keys", "ledger.nk"))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := natsserver.Dial(t.Context(), url, natsserver.Answer, keys[natsserver.Answer], slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var served atomic.Pointer[[]events.Raw]
	var requests atomic.Int64
	_, err = conn.Subscribe(wire.APIPattern(wire.LogRead), func(m *nats.Msg) {
		if requests.Add(1)%2 == 0 { // a node that lacks the archive
			body, _ := json.Marshal(wire.ErrorReply{Error: wire.NewError(wire.LedgerUnavailable, "no archive")})
			m.RespondMsg(&nats.Msg{Data: body, Header: nats.Header{wire.HeaderErrorCode: {"503"}}})
			return
		}
		r, _ := wire.Decode[wire.LogReadRequest](m.Data)
		all := *served.Load()
		body, _ := json.Marshal(wire.LogPage{Items: all[min(int(r.From-1), len(all)):min(int(r.From), len(all))]})
		m.Respond(body)
	})
	if err != nil || conn.FlushTimeout(waitTimeout) != nil {
		t.Fatalf("subscribing: %v", err)
	}
	var honest, altered, rechained []events.Raw
	prev := events.ZeroDigest
	for line := range strings.Lines(export) {
		body := []byte(strings.TrimSuffix(line, "\n"))
		changed := bytes.ReplaceAll(body, []byte(`"usd_cents":1000`), []byte(`"usd_cents":9000`))
		if !bytes.Contains(body, []byte(`"first"`)) {
			changed = body
		}
		e, err := events.Open(changed)
		if err != nil {
			t.Fatal(err)
		}
		linked := bytes.Replace(changed, []byte(e.Prev), []byte(prev), 1)
		honest, altered, rechained, prev = append(honest, body), append(altered, changed), append(rechained, linked), events.DigestBytes(linked)
	}
	served.Store(&honest)
	audit("verify").want(t, 0)
	for name, entries := range map[string][]events.Raw{"altered": altered, "rechained": rechained, "truncated": honest[:2], "empty": nil,
		"gap": slices.Delete(slices.Clone(honest), 1, 2)} {
		served.Store(&entries)
		for _, command := range [][]string{{"verify"}, {"replay"}, {"export"}, {"watch", "--from", "1", "--type", "archived", "--count", "2"}} {
			if r := audit(command...); r.code != 4 {
				t.Errorf("%s of a log that is %s: exit code %d, want 4\n%s", command[0], name, r.code, r.out)
			}
		}
	}
}

func TestAuditorIsToldToRegenerateOldServerConfiguration(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, recorded, _ := newLedgerWithMovedArchive(t)
	config := effectd(t, "nats-config", "--data", dir, "--store", copyStore(t, dir)).want(t, 0).out
	server, url := startNATS(t, strings.ReplaceAll(config, ".log.read", ".none"))
	defer server.signalAndWait(t, syscall.SIGTERM)
	verify := []string{"verify", "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk")}
	effectd(t, verify...).want(t, 4).wantStderr(t, recorded, "effectd nats-config")
	effectd(t, append(verify, "--archive-dir", recorded+"-moved")...).want(t, 0)
}
