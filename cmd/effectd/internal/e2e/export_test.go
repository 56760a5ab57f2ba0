package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/auditor"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newLedgerWithCharges creates a ledger, submits the given number of charges to it, and stops the
// node. It returns the data directory.
func newLedgerWithCharges(t *testing.T, effects int) string {
	t.Helper()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submitCharges(t, dir, "r", effects)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	return dir
}

func submitCharges(t *testing.T, dir, run string, effects int) {
	t.Helper()
	for i := range effects {
		effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", run, "--causal-id", fmt.Sprint(i), "--wait", "terminal", "--timeout", "30s",
			`{"account":"alice","amount":1}`).want(t, 0)
	}
}

func splitIntoLines(text string) []string { return slices.Collect(strings.Lines(text)) }

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeTempFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// runVerify runs `effectd verify`, checks that it exits with the given code, and returns the parsed
// report.
func runVerify(t *testing.T, code int, args ...string) audit.Report {
	t.Helper()
	return decodeJSON[audit.Report](t, effectd(t, append([]string{"verify", "--json"}, args...)...).want(t, code))
}

// A running node and a stopped node produce identical exports in every format, and an export can be
// verified without the ledger (specification section 17).
func TestExportIsSameFromRunningAndStoppedNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer")
	submitCharges(t, dir, "first", 1)
	files := map[string]string{}
	for _, name := range []string{"log.jsonl", "log.jsonl.gz", "log.jsonl.zst"} {
		files[name] = filepath.Join(t.TempDir(), name)
		do("export", "--out", files[name])
	}
	begun := readFile(t, files["log.jsonl"])
	submitCharges(t, dir, "second", 1)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatal(code)
	}
	all := do("export").out
	prev := events.ZeroDigest
	for i, line := range splitIntoLines(all) {
		s, err := events.Open([]byte(strings.TrimSuffix(line, "\n")))
		if err != nil || s.Seq != uint64(i)+1 || s.Prev != prev {
			t.Fatalf("line %d: %v", i+1, err)
		}
		prev = events.DigestBytes([]byte(strings.TrimSuffix(line, "\n")))
	}
	want := runVerify(t, 0, "--data", dir)
	for name, file := range files {
		do("export", "--out", file) // appends the new entries
		do("export", "--out", file)
		if got := effectd(t, "export", "--export", file).want(t, 0).out; got != all {
			t.Errorf("%s has %d lines, want %d", name, len(splitIntoLines(got)), len(splitIntoLines(all)))
		}
		if got := runVerify(t, 0, "--export", file); got.Digest != want.Digest || got.Entries != want.Entries {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
	if !strings.HasPrefix(readFile(t, files["log.jsonl"]), begun) {
		t.Error("previously exported lines changed")
	}

	lines := splitIntoLines(all)
	third, err := events.Open([]byte(strings.TrimSuffix(lines[2], "\n")))
	if err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct {
		args []string
		want []string
	}{
		"entries":   {[]string{"--from", "2", "--until", "4.1"}, lines[1:4]},
		"from time": {[]string{"--from", third.Time.String()}, lines[2:]},
		"to time":   {[]string{"--until", third.Time.String()}, lines[:3]},
		"a tenant": {[]string{"--tenant", "main"}, slices.DeleteFunc(slices.Clone(lines), func(l string) bool {
			return !strings.Contains(l, `"tenant":"main","time"`)
		})},
	} {
		if got := splitIntoLines(do(append([]string{"export"}, c.args...)...).out); !slices.Equal(got, c.want) {
			t.Errorf("%s: %d lines, want %d", what, len(got), len(c.want))
		}
	}

	other := newLedgerDir(t)
	effectd(t, "export", "--data", other, "--out", files["log.jsonl"]).want(t, 1).wantStderr(t, "another ledger")
	effectd(t, "export", "--data", dir, "--out", filepath.Join(t.TempDir(), "new"), "--until", "yesterday").want(t, 2).wantStderr(t, "--until", "RFC 3339")
	effectd(t, "export", "--data", dir, "--out", filepath.Join(t.TempDir(), "new"), "--tenant", "nobody").want(t, 0).wantStdout(t, "No entries match")
	short := writeTempFile(t, "short", begun)
	effectd(t, "export", "--data", dir, "--from", fmt.Sprint(len(splitIntoLines(begun))+2), "--out", short).want(t, 2).wantStderr(t, "would leave a gap")
	effectd(t, "export", "--export", short, "--out", files["log.jsonl.gz"]).want(t, 4).wantStderr(t, "the log being exported ends before it", "a newer copy")
}

// If a command is interrupted while it is opening the log, it reports the interruption instead of
// claiming that the log is unavailable.
func TestInterruptIsNotReportedAsOutage(t *testing.T) {
	t.Parallel()
	if said, code := cli.ClassifyError(fmt.Errorf("attach: %w: %w", eventlog.ErrUnavailable, context.Canceled)); said.Message != "interrupted" || code != cli.ExitRefused {
		t.Errorf("%v, exit code %d", said, code)
	}
	if _, code := cli.ClassifyError(fmt.Errorf("attach: %w: %w", eventlog.ErrUnavailable, context.DeadlineExceeded)); code != cli.ExitUnreachable {
		t.Errorf("an unresponsive log: exit code %d", code)
	}
}

// `verify` detects when an export has been tampered with, and reports where. If the export covers
// only part of the log, `verify` lists the rules that it was unable to check (specification section
// 17).
func TestVerifyDetectsTamperedExport(t *testing.T) {
	t.Parallel()
	dir := newLedgerWithCharges(t, 2)
	zipped := filepath.Join(t.TempDir(), "log.gz")
	effectd(t, "export", "--data", dir, "--out", zipped).want(t, 0)
	all := effectd(t, "export", "--data", dir).want(t, 0).out
	l := splitIntoLines(all)
	n := len(l)
	swapped := slices.Clone(l)
	swapped[3], swapped[4] = swapped[4], swapped[3]
	for what, c := range map[string]struct {
		text string
		code int
		at   uint64
		says audit.Code
	}{
		"reordered":                {strings.Join(swapped, ""), 1, 5, audit.SequenceGap},
		"twice":                    {strings.Join(slices.Insert(slices.Clone(l), 4, l[3]), ""), 1, 4, audit.SequenceGap},
		"entry removed":            {strings.Join(slices.Delete(slices.Clone(l), 3, 4), ""), 1, 5, audit.SequenceGap},
		"entry replaced":           {strings.Join(slices.Insert(slices.Delete(slices.Clone(l), 3, 4), 3, "{}\n"), ""), 1, 4, ""},
		"amount altered":           {strings.Replace(all, `"amount":1`, `"amount":2`, 1), 1, 0, ""},
		"cut":                      {all[:len(all)-20], 4, uint64(n), auditor.CodeUnreadable},
		"compressed and truncated": {readFile(t, zipped)[:1500], 4, 0, auditor.CodeUnreadable},
		"nothing":                  {"", 4, 0, auditor.CodeUnreadable},
		"not a log export":         {"dear diary\n", 1, 1, audit.CorruptEntry},
		"partial, entry removed":   {strings.Join(slices.Delete(slices.Clone(l[2:]), 2, 3), ""), 1, 6, audit.SequenceGap},
		"partial, amount altered":  {strings.Replace(strings.Join(l[2:], ""), `"amount":1`, `"amount":2`, 1), 1, 0, ""},
	} {
		r := runVerify(t, c.code, "--export", writeTempFile(t, "log", c.text))
		if r.First == nil || c.at > 0 && r.First.Position.Seq != c.at || c.says != "" && r.First.Code != c.says {
			t.Errorf("%s: first finding = %+v, want one with entry %v and code %q where these are set", what, r.First, c.at, c.says)
		}
		if what == "entry replaced" && r.Entries != int64(n) {
			t.Errorf("%s: the audit ended after %d of %d entries", what, r.Entries, n)
		}
	}
	part := writeTempFile(t, "part", strings.Join(l[2:], ""))
	r := runVerify(t, 0, "--export", part)
	if r.Begins != 3 || r.Digest != "" || r.Entries != int64(n-2) {
		t.Errorf("report = %+v, want %d entries from entry 3 and no digest", r, n-2)
	}
	if out := effectd(t, "verify", "--export", part).want(t, 0).out; !strings.Contains(out, "nothing to check") || strings.Contains(out, "Every rule holds") {
		t.Errorf("want verify to report that there is nothing to check:\n%s", out)
	}
	effectd(t, "verify", "--export", filepath.Join(t.TempDir(), "none")).want(t, 4).wantStderr(t, "no such file")
}

// requireNATSCLI returns the path of the nats CLI, or skips the test.
func requireNATSCLI(t *testing.T) string {
	t.Helper()
	for _, file := range []string{"nats", repoDir + "/bin/nats"} {
		if path, err := exec.LookPath(file); err == nil {
			if path, err = filepath.Abs(path); err == nil {
				return path
			}
		}
	}
	t.Skip("the nats command is not installed")
	return ""
}

// startExternalServer starts a NATS server on the given store directory. The server accepts the
// ledger's users and one extra user. The results are the server's URL and the extra user's seed
// file.
func startExternalServer(t *testing.T, dir, store string) (url, keeper string) {
	t.Helper()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := key.Seed()
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	config := effectd(t, "nats-config", "--data", dir, "--store", store).want(t, 0).out
	config = strings.Replace(config, "users: [", "users: [\n      {nkey: "+public+"}", 1)
	server, url := startNATS(t, config)
	t.Cleanup(func() { server.signalAndWait(t, syscall.SIGTERM) })
	return url, writeTempFile(t, "keeper.nk", string(seed))
}

// runNATSCLI runs the nats CLI.
func runNATSCLI(t *testing.T, url, key string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), requireNATSCLI(t), append([]string{"--server", url, "--nkey", key, "--timeout", "30s"}, args...)...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	// Treat a deprecation warning as a failure, because the documentation recommends these same
	// commands.
	if err != nil || bytes.Contains(out, []byte("is deprecated")) {
		t.Fatalf("nats %v: %v\n%s", args, err, out)
	}
}

// copyStore copies the JetStream store of a stopped node to a temporary directory, and returns the
// path of the copy.
func copyStore(t *testing.T, dir string) string {
	t.Helper()
	store := filepath.Join(t.TempDir(), "store")
	if err := os.CopyFS(store, os.DirFS(filepath.Join(dir, "nats"))); err != nil {
		t.Fatal(err)
	}
	return store
}

// createBackup backs up the log of a stopped node with the nats CLI.
func createBackup(t *testing.T, dir string) string {
	t.Helper()
	url, key := startExternalServer(t, dir, copyStore(t, dir))
	backup := filepath.Join(t.TempDir(), "backup")
	runNATSCLI(t, url, key, "backup", "stream", "--no-progress", "EFFECTS", backup)
	return backup
}

// A backup made with the `nats` CLI contains the same log as the original ledger, whether it is
// read directly from disk or restored on another server (specification section 17).
func TestNATSBackupMatchesOriginalLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir := newLedgerWithCharges(t, 2)
	backup := createBackup(t, dir)
	want := runVerify(t, 0, "--data", dir)
	if got := runVerify(t, 0, "--backup", backup); got.Digest != want.Digest || got.Events != want.Events || got.Events == 0 {
		t.Errorf("report of the backup = %+v, want %+v with at least one event", got, want)
	}
	url, key := startExternalServer(t, dir, filepath.Join(t.TempDir(), "other"))
	runNATSCLI(t, url, key, "backup", "restore", "stream", "--no-progress", backup)
	if got := runVerify(t, 0, "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk")); got.Digest != want.Digest {
		t.Errorf("restored: %+v, want %+v", got, want)
	}
	data := filepath.Join(backup, "stream.arc.s2")
	text := []byte(readFile(t, data))
	if err := os.WriteFile(data, text[:len(text)-40], 0o600); err != nil {
		t.Fatal(err)
	}
	runVerify(t, 4, "--backup", backup)
	text[len(text)/2] ^= 1
	if err := os.WriteFile(data, text, 0o600); err != nil {
		t.Fatal(err)
	}
	runVerify(t, 4, "--backup", backup)
}
