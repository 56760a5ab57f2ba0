package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

func runGit(t *testing.T, dir string, args ...string) string {
	t.Helper()
	_, err := exec.LookPath("git")
	skipUnless(t, err == nil, "git")
	cmd := exec.Command("git", append([]string{"-C", dir, "-c", "user.name=a", "-c", "user.email=a@example.org"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// cloneProject commits the staged files, and returns a clone that shares the project's Python.
func cloneProject(t *testing.T, project string) string {
	t.Helper()
	clone := filepath.Join(t.TempDir(), "shop")
	runGit(t, project, "commit", "--message", "rules")
	runGit(t, project, "clone", ".", clone)
	if err := os.Symlink(filepath.Join(project, ".venv"), filepath.Join(clone, ".venv")); err != nil {
		t.Fatal(err)
	}
	return clone
}

// outageProgram leaves two refunds unknown. It also checks that the approval threshold has come along.
const outageProgram = `import contextlib, os, effectd
os.environ.update(EFFECTD_TLS_CA=%q, EFFECTD_URL=%q, EFFECTD_TOKEN=open("../producer.token").read())

@effectd.once("refund", key="{refund_id}", wait=0)
def refund(refund_id: str, cents: int) -> str:
    raise TimeoutError

for key, cents, error in [("1042", 2500, TimeoutError), ("1043", 900, TimeoutError), ("1044", 20000, effectd.NeedsApproval)]:
    with contextlib.suppress(error):
        refund(key, cents)
`

// localizeProductionPage replaces the server's paths and addresses with the test's own.
func localizeProductionPage(t *testing.T, page string) string {
	t.Helper()
	dir, port, natsPort := t.TempDir(), porttest.Free(t), porttest.Free(t)
	authority, url := certtest.New(t), fmt.Sprintf("https://127.0.0.1:%d", port)
	authority.Issue(t, dir, "server", time.Now().AddDate(1, 0, 0))
	writeFileInDir(t, dir, "outage.py", fmt.Sprintf(outageProgram, authority.File, url))
	return strings.NewReplacer("/etc/ssl/effectd/ca.pem", authority.File, "/etc/ssl/effectd", dir, "/mnt/backup", t.TempDir(),
		"tls://ledger.example.org:4222", fmt.Sprintf("tls://127.0.0.1:%d --tls-ca %s", natsPort, authority.File),
		"0.0.0.0:4222", fmt.Sprint("0.0.0.0:", natsPort), "curl ", "curl --cacert "+authority.File+" ",
		"https://ledger.example.org:8443", url, ":8443", fmt.Sprint(":", port), "../outage.py", filepath.Join(dir, "outage.py")).Replace(page)
}

func TestProductionNodeTakesFiveCommands(t *testing.T) {
	t.Parallel()
	blocks := parseShellBlocks(readDocPage(t, "once-production.md"))
	clone := slices.IndexFunc(blocks, func(b docShellBlock) bool { return b.mark == "clone" })
	call := slices.IndexFunc(blocks, func(b docShellBlock) bool { return strings.Contains(b.text, "EFFECTD_URL") })
	if got := call - clone - 1; clone < 0 || got != 5 {
		t.Errorf("the page has %d commands between the clone and the first call, want 5", got)
	}
}

const (
	refundHead  = "name: refund\nadapter: {kind: caller}\nexposes: [cents]\n"
	refundRules = "payload: protected\ncost: {usd_cents: payload.cents, calls: \"1\"}\nunique: {key: \"${payload.cents}\"}\n"
)

func refundFile(version int, rules string) string {
	if rules != refundRules {
		rules += "payload: plain\n"
	}
	return fmt.Sprintf("%sversion: %d\n%s", refundHead, version, rules)
}

func TestDevStartsInAClone(t *testing.T) {
	t.Parallel()
	for name, ignored := range map[string]string{"new .gitignore": "", "own .gitignore": "notes.txt\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clone := invocation{dir: t.TempDir()}
			data := filepath.Join(clone.dir, cli.DefaultDataDir)
			const policy = "permit (principal, action, resource == Operation::\"refund\");\n"
			for file, text := range map[string]string{"policy.cedar": policy, "operations/refund.yaml": refundFile(3, ""), "operations/.refund.yaml": "",
				"operations/key.pem": "", "secrets/KEY.yaml": "", "retired.yaml": "retired: [{operation: refund, version: 1}]\n"} {
				if err := os.MkdirAll(filepath.Dir(filepath.Join(data, file)), 0o755); err != nil {
					t.Fatal(err)
				}
				writeFileInDir(t, data, file, text)
			}
			if ignored != "" {
				writeFileInDir(t, data, ".gitignore", ignored)
			}
			clone.run(t, "serve", "--listen", "127.0.0.1:0", "--console", "off").wantStderr(t, "a new ledger runs every key again")

			node := clone.start(t, "dev", "--console", "127.0.0.1:0")
			wantBegin(t, data, "refund", grantedMember)
			if got := decodeJSON[wire.Status](t, clone.run(t, "ledger", "status", "--json")).PolicyRevision; got != 1 {
				t.Errorf("policy revision = %d, want 1, because the default policy must never be in force", got)
			}
			node.signalAndWait(t, syscall.SIGTERM)
			if got := node.errs.String(); !strings.Contains(got, "every key runs again") || strings.Contains(got, "error") {
				t.Errorf("dev printed %q, want no error, and that every key runs again", got)
			}
			if got := readFile(t, filepath.Join(data, ".gitignore")); !strings.HasSuffix(got, ignored) {
				t.Errorf(".gitignore = %q, want it to keep %q", got, ignored)
			}
			runGit(t, clone.dir, "init")
			if got, want := runGit(t, data, "ls-files", "--others", "--exclude-standard"), ".gitignore\noperations/refund.yaml\npolicy.cedar\nretired.yaml\n"; got != want {
				t.Errorf("Git sees %q, want %q", got, want)
			}

			// Whichever file a damaged ledger keeps, the directory is not a clone.
			entries, err := os.ReadDir(data)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if slices.Contains([]string{".gitignore", "policy.cedar", "retired.yaml", "operations", "secrets", "lock", "ledger.json"}, e.Name()) {
					continue
				}
				damaged := t.TempDir()
				writeFileInDir(t, damaged, e.Name(), "")
				effectd(t, "dev", "--console", "127.0.0.1:0", "--data", damaged).want(t, 1).wantStderr(t, e.Name()+" may belong to an earlier ledger")
				writeFileInDir(t, damaged, "policy.cedar", "permit (principal, action, resource);\n")
				effectd(t, "init", "--data", damaged).want(t, 1).wantStderr(t, "is not a ledger")
			}
		})
	}
}

func TestTaskGetPrintsACommandWithTheSameTerms(t *testing.T) {
	t.Parallel()
	project, other := invocation{dir: t.TempDir()}, newLedgerDir(t)
	project.start(t, "dev", "--console", "127.0.0.1:0")
	serve(t, other)
	project.run(t, strings.Fields("task open shop --holder producer --budget USD=500 --exposure USD=50 --require finite_cost --timezone Europe/Berlin "+
		"--expires 2100-01-01T00:00:00Z --limit USD=9/2d12h/resource --approve-above USD=100/day")...).want(t, 0)
	project.run(t, strings.Fields("task amend shop --yes --approve-above USD=300/week --approvers finance --approvals 2")...).want(t, 0)
	lines := strings.Split(strings.TrimSpace(project.run(t, "task", "get", "shop").want(t, 0).out), "\n")
	for command := range strings.SplitSeq(lines[len(lines)-1], " && ") {
		effectd(t, append(strings.Fields(strings.ReplaceAll(command, "'", ""))[1:], "--data", other)...).want(t, 0)
	}
	want := decodeJSON[wire.Task](t, project.run(t, "task", "get", "shop", "--json"))
	got := decodeJSON[wire.Task](t, effectd(t, "task", "get", "shop", "--json", "--data", other))
	if diff := gocmp.Diff(want, got, cmpopts.IgnoreFields(wire.Task{}, "Position"), cmpopts.IgnoreFields(wire.LimitStatus{}, "ResetsAt")); diff != "" {
		t.Errorf("the copied task differs (-want +got):\n%s", diff)
	}
}

func TestOlderAndWeakerOperationFilesAreReported(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) string {
		t.Helper()
		r := effectd(t, append(args, "--data", dir)...).want(t, 0)
		return r.out + r.err
	}
	fail := func(args ...string) string {
		t.Helper()
		r := effectd(t, append(args, "--data", dir)...).want(t, 1)
		return r.out + r.err
	}
	wantAll := func(got string, wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if !strings.Contains(got, want) {
				t.Errorf("output lacks %q:\n%s", want, got)
			}
		}
	}
	const older = "it has version 1 of refund, but the newer version 2 stays in force, and lacks the cost in usd_cents"
	writeFileInDir(t, dir, "operations/refund.yaml", refundFile(1, refundRules))
	node := serve(t, dir)
	writeFileInDir(t, dir, "operations/refund.yaml", refundFile(2, "cost: {calls: \"1\"}\nbecause: {unique_dropped: it is a test}\n"))
	wantAll(do("doctor"), "version 2 of refund drops safeguards of version 1: the cost in usd_cents")
	wantAll(do("policy", "apply"), "drops safeguards of version 1: the cost in usd_cents", `"unique" (`, `"payload: protected" (`)

	writeFileInDir(t, dir, "operations/refund.yaml", refundFile(1, refundRules))
	wantAll(fail("policy", "apply"), older, `set "version: 3"`)
	wantAll(fail("doctor"), older)
	node.signalAndWait(t, syscall.SIGTERM)
	wantAll(node.errs.String(), "drops safeguards", older)
	wantAll(fail("policy", "apply"), older)
	wantAll(fail("doctor"), older)

	node = serve(t, dir)
	writeFileInDir(t, dir, "retired.yaml", "retired: [{operation: refund, version: 2}]\n")
	if got := do("policy", "apply") + do("doctor"); strings.Contains(got, "stays in force") {
		t.Errorf("want no older file once version 2 is retired, got:\n%s", got)
	}
	node.signalAndWait(t, syscall.SIGTERM)
	wantAll(node.errs.String(), older) // from the start
}

func TestStatusReportsARevertedFileOfAConfigurationDirectory(t *testing.T) {
	t.Parallel()
	dir, config := newLedgerDir(t), t.TempDir()
	writeFileInDir(t, config, "policy.cedar", readFile(t, filepath.Join(dir, "policy.cedar")))
	if err := os.Mkdir(filepath.Join(config, "operations"), 0o755); err != nil {
		t.Fatal(err)
	}
	serve(t, dir, "--config", config)
	for _, step := range []struct {
		version    int
		isReported bool
		exit       int
	}{{2, false, 0}, {1, true, 1}, {3, false, 0}} {
		writeFileInDir(t, config, "operations/refund.yaml", refundFile(step.version, ""))
		effectd(t, "policy", "apply", "--data", dir).want(t, step.exit)
		status := effectd(t, "ledger", "status", "--json", "--data", dir).out
		if got := strings.Contains(status, "stays in force"); got != step.isReported {
			t.Errorf("version %d: reported = %v, want %v:\n%s", step.version, got, step.isReported, status)
		}
	}
}
