package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/archives.tgz has a directory for each of the versions 0.5.0 to 0.10.0, with:
//
//	ledger/   a data directory without its projection, in which the step pay/paid has succeeded
//	archive/  the entries of that step, which are no longer in the stream

// A storedRelease describes the fixture of a release. Its step "paid" has succeeded.
type storedRelease struct {
	version, fixture, run, export string
	hasBackup, hasArchive         bool
}

var storedReleases = []storedRelease{
	{"0.1.0", "format1.tgz", "monday", "log.jsonl", false, false},
	{"0.2.0", "format2.tgz", "monday", "log.jsonl.zst", true, false},
	{"0.3.0", "format3.tgz", "monday", "log.jsonl.zst", true, true},
	{"0.4.0", "format4.tgz", "monday", "log.jsonl.zst", true, true},
	{"0.5.0", "format5.tgz", "pay", "log.jsonl.zst", true, true},
	{"0.6.0", "format6.tgz", "pay", "log.jsonl.zst", true, true},
	{"0.7.0", "format7.tgz", "pay", "log.jsonl.zst", true, true},
	{"0.8.0", "format8.tgz", "pay", "log.jsonl.zst", true, true},
	{"0.9.0", "release9.tgz", "pay", "log.jsonl.zst", true, true},
	{"0.10.0", "release10.tgz", "pay", "log.jsonl.zst", true, true},
}

// A ledger, a backup, an archive and an export of every release open, verify and take new work.
func TestEveryReleaseTakesNewWork(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, r := range storedReleases {
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			t.Run("ledger", func(t *testing.T) { r.wantNewWork(t, filepath.Join(unpackFixture(t, r.fixture), "ledger")) })
			t.Run("export", func(t *testing.T) { r.wantNewWork(t, r.restore(t, "--export", r.export)) })
			if r.hasBackup {
				t.Run("backup", func(t *testing.T) { r.wantNewWork(t, r.restore(t, "--from", "backup")) })
			}
			if r.hasArchive {
				t.Run("archive", r.checkArchive)
			}
		})
	}
}

// restore verifies a copy of the log, and restores it after the loss of everything but the keys and files.
func (r storedRelease) restore(t *testing.T, flag, source string) (data string) {
	dir, rooted := unpackFixture(t, r.fixture), withRootKey(format4RootKey)
	data, source = copyKeysAndConfig(t, filepath.Join(dir, "ledger")), filepath.Join(dir, source)
	editFile(t, filepath.Join(data, "effectd.yaml"), func(text string) string { return strings.ReplaceAll(text, "../", dir+"/") })
	if flag == "--from" && !exists(filepath.Join(source, "keyring.json")) {
		rooted.run(t, "verify", flag, source).want(t, 1).wantStderr(t, "has no keyring")
		rooted.run(t, "verify", "--export", filepath.Join(source, "log.jsonl")).want(t, 0).wantStdout(t, "Every rule holds.")
	} else {
		rooted.run(t, "verify", flag, source).want(t, 0).wantStdout(t, "Every rule holds.")
	}
	rooted.run(t, "recover", "--data", data, flag, source, "--accept-loss").want(t, 0)
	if got := lastEntry(t, data).V; got < events.OldestWrittenLogFormat {
		t.Errorf("log format after the recovery = %d, want one that this version writes", got)
	}
	rooted.run(t, "ledger", "confirm-place", "--data", data, "--take-backup").want(t, 0)
	return data
}

// lastEntry returns the last entry of a ledger's log.
func lastEntry(t *testing.T, data string, flags ...string) events.Stored {
	t.Helper()
	file := filepath.Join(t.TempDir(), "log.jsonl")
	effectd(t, append([]string{"export", "--data", data, "--out", file}, flags...)...).want(t, 0)
	lines := strings.Split(strings.TrimSpace(readFile(t, file)), "\n")
	entry, err := events.Open([]byte(lines[len(lines)-1]))
	if err != nil {
		t.Fatal(err)
	}
	return entry
}

func (r storedRelease) checkArchive(t *testing.T) {
	dir := unpackFixture(t, r.fixture)
	if !exists(filepath.Join(dir, "archive")) {
		dir = filepath.Join(unpackFixture(t, "archives.tgz"), r.version)
	}
	data := filepath.Join(dir, "ledger")
	effectd(t, "verify", "--archive", filepath.Join(dir, "archive"), "--data", data).want(t, 0).wantStdout(t, "Every rule holds.")
	effectd(t, "rebuild", "--data", data).want(t, 0)
	r.wantNewWork(t, data, []string{"history", "--run-id", r.run, "--step", "paid"}, []string{"archive", "run", "--keep", "0s"})
}

// wantNewWork serves a ledger, which must still know its step, and send a new one exactly once. The
// given commands must then succeed.
func (r storedRelease) wantNewWork(t *testing.T, data string, commands ...[]string) {
	rooted, service := withRootKey(format4RootKey), testkit.StartService(t, nil)
	do := func(args ...string) cmdResult { t.Helper(); return rooted.run(t, append(args, "--data", data)...) }
	do("verify").want(t, 0)
	node := rooted.serve(t, data)
	s := decodeJSON[wire.Status](t, do("ledger", "status", "--json"))
	if s.Format != events.NewestLogFormat || !s.Trusted {
		t.Fatalf("format %d, trusted %t (%s), want format %d, trusted", s.Format, s.Trusted, s.Reason, events.NewestLogFormat)
	}
	do("get", "--run-id", r.run, "--step", "paid").want(t, 0).wantStdout(t, "succeeded")

	writeNewWorkOperation(t, data, service)
	do("policy", "apply").want(t, 0)
	if len(s.Gaps) > 0 {
		do("ledger", "confirm-place", "--allow", "new-work").want(t, 0)
	}
	do(openNewWorkTask...).want(t, 0)
	for range 2 {
		do(submitNewWork("new", wire.WaitTerminal)...).want(t, 0).wantStdout(t, "succeeded")
	}
	if n := len(service.Sends()); n != 1 {
		t.Errorf("%d sends, want 1", n)
	}
	for _, command := range commands {
		do(command...).want(t, 0)
	}
	stopNode(t, node)
	do("verify").want(t, 0)
}

// writeNewWorkOperation adds an operation that no fixture has, and whose path is the step's name.
func writeNewWorkOperation(t *testing.T, data string, service *testkit.Service) {
	writeFileInDir(t, data, "operations/new-work.yaml", `
name: new-work
version: 1
input: {type: object, required: [step], additionalProperties: false, properties: {step: {type: string}}}
resource: step/${payload.step}
exposes: [step]
cost: {}
timeout: 10m
adapter: {kind: http, method: POST, url: "`+service.URL+`/${payload.step}"}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`)
}

var openNewWorkTask = []string{"task", "open", "new-work", "-b", "effects=100", "--holder", "main/producer"}

func submitNewWork(step, wait string) []string {
	return []string{"submit", "--json", "-t", "new-work", "-o", "new-work", "--run-id", "new-work", "--step", step, "--wait", wait, `{"step":"` + step + `"}`}
}

// `dev` switches an old log, so that once works on it.
func TestDevSwitchesAnOldLog(t *testing.T) {
	t.Parallel()
	data := filepath.Join(unpackFixture(t, "format5.tgz"), "ledger")
	withRootKey(format4RootKey).start(t, "dev", "--data", data, "--console", "127.0.0.1:0")
	if got := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", data)).Format; got != events.NewestLogFormat {
		t.Errorf("log format = %d, want %d", got, events.NewestLogFormat)
	}
	effectd(t, "once", "first", "key", "--data", data, "--", "true").want(t, 0)
}
