//go:build system || soak

package servicetest

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == deployServerArgument {
		serveDeployTools()
		return
	}
	m.Run()
	testkit.RemoveBinaries()
}

// readSingleAttemptContract returns a bundled contract without `keep_trying`, for tests that examine a
// retryable outcome.
func readSingleAttemptContract(t *testing.T, name string) string {
	t.Helper()
	return editContract(t, readBundledContract(t, name), "keep_trying: true\n", "")
}

func readTestdata(t *testing.T, name string) string {
	t.Helper()
	return string(must(os.ReadFile(filepath.Join("testdata", name)))(t))
}

// editContract customizes a contract by replacing strings. The pairs argument alternates old and
// new strings, and every old string must occur in the contract.
func editContract(t testing.TB, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the contract does not contain %q", pairs[i])
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

var autoReconcilePattern = regexp.MustCompile(`(?m)^  auto(_for)?:.*\n`)

// disableAutoReconcile turns automatic reconciliation off, so that a test decides when the service
// is queried.
func disableAutoReconcile(text string) string { return autoReconcilePattern.ReplaceAllString(text, "") }

// A testNode is a data directory, and the effectd process that serves it.
type testNode struct {
	t     *testing.T
	dir   string
	env   []string // additional environment variables of every command
	steps atomic.Int32
	// timeout limits each command, if it is longer than waitTimeout.
	timeout time.Duration
}

// newNode creates a ledger with the given secrets and operation files. When the test ends, it
// checks that no secret has leaked into the data directory.
func newNode(t *testing.T, secrets map[string]string, contracts ...string) *testNode {
	t.Helper()
	n := &testNode{t: t, dir: filepath.Join(t.TempDir(), "data")}
	n.mustRun("init")
	check(t, os.MkdirAll(filepath.Join(n.dir, "secrets"), 0o700))
	for name, value := range secrets {
		n.setSecret(name, value)
	}
	for i, text := range contracts {
		writeFile(t, filepath.Join(n.dir, "operations"), fmt.Sprintf("%d.yaml", i), text)
	}
	t.Cleanup(func() {
		for _, value := range secrets {
			n.wantNotStored(value)
		}
	})
	return n
}

// startNode is like newNode, but also starts the node and opens a task with large budgets.
func startNode(t *testing.T, secrets map[string]string, contracts ...string) *testNode {
	t.Helper()
	n := newNode(t, secrets, contracts...)
	n.serve()
	t.Cleanup(func() { n.mustRun("verify") })
	n.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "1h",
		"--budget", "usd_cents=1000000", "--budget", "objects=1000")
	return n
}

// serve starts the node, and returns a function that kills it.
func (n *testNode) serve(flags ...string) (kill func()) {
	t := n.t
	t.Helper()
	ready := filepath.Join(t.TempDir(), "ready")
	stdout := must(os.Create(ready))(t)
	defer stdout.Close()
	cmd := newServerCommand(n.dir, testkit.Effectd(t), "serve", "--data", n.dir, "--listen", "127.0.0.1:0", "--console", "off")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env, cmd.Stdout = slices.Concat(cmd.Env, []string{"EFFECTD_BACKUP_KEYS=false"}, n.env), stdout
	return startServer(t, cmd, func() bool { return bytes.Contains(must(os.ReadFile(ready))(t), []byte("\n")) })
}

func (n *testNode) setSecret(name, value string) {
	n.t.Helper()
	dir := filepath.Join(n.dir, "secrets")
	check(n.t, os.Rename(writeFile(n.t, dir, ".new", value), filepath.Join(dir, name)))
}

// wantNotStored fails the test if a file outside of secrets/ contains value.
func (n *testNode) wantNotStored(value string) {
	filepath.WalkDir(n.dir, func(path string, entry fs.DirEntry, _ error) error {
		if entry != nil && entry.Name() == "secrets" {
			return fs.SkipDir
		}
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(value)) {
			n.t.Errorf("%s contains a secret", path)
		}
		return nil
	})
}

type commandResult struct {
	code           int
	stdout, stderr string
	peakMemory     int64
}

// run runs an effectd command on the node's data directory.
func (n *testNode) run(args ...string) commandResult {
	n.t.Helper()
	program := testkit.Effectd(n.t)
	ctx, cancel := context.WithTimeout(context.Background(), max(waitTimeout, n.timeout))
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append([]string{"EFFECTD_DATA=" + n.dir}, n.env...), &stdout, &stderr
	if err := cmd.Run(); ctx.Err() != nil || err != nil && !errors.As(err, new(*exec.ExitError)) {
		n.t.Fatalf("effectd %v: %v\n%s", args, err, &stderr)
	}
	return commandResult{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String(), cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10}
}

func (n *testNode) mustRun(args ...string) string {
	n.t.Helper()
	r := n.run(args...)
	if r.code != 0 {
		n.t.Fatalf("effectd %v: exit code %d\n%s%s", args, r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// runEffectCommand runs a command that prints an effect, and returns the parsed effect. It does not
// check the effect's outcome.
func (n *testNode) runEffectCommand(args ...string) effect {
	n.t.Helper()
	r := n.run(append(args, "--json")...)
	e := effect{t: n.t, text: r.stdout}
	if err := json.Unmarshal([]byte(r.stdout), &e.Effect); err != nil || e.EffectID == "" {
		n.t.Fatalf("effectd %v: exit code %d\n%s%s", args, r.code, r.stdout, r.stderr)
	}
	return e
}

func (n *testNode) nextStepName() string { return fmt.Sprintf("step-%d", n.steps.Add(1)) }

func (n *testNode) submitStep(step, operation, payload string, flags ...string) effect {
	n.t.Helper()
	return n.runEffectCommand(append([]string{"submit", "--task", "work", "--operation", operation, "--run-id", "run", "--causal-id", step,
		"--timeout", "1m", payload}, flags...)...)
}

// submit submits a new effect, and waits until it is settled or unknown.
func (n *testNode) submit(operation, payload string, flags ...string) effect {
	n.t.Helper()
	return n.submitStep(n.nextStepName(), operation, payload, append(flags, "--wait", "terminal")...)
}

func (n *testNode) reconcile(e effect) effect {
	n.t.Helper()
	return n.runEffectCommand("reconcile", string(e.EffectID))
}

// awaitSummary polls an effect until [effect.summary] returns the given string.
func (n *testNode) awaitSummary(e effect, summary string) effect {
	n.t.Helper()
	eventually(n.t, "the effect to be "+summary, func() bool {
		e = n.runEffectCommand("get", string(e.EffectID))
		return e.summary() == summary
	})
	return e
}

type effect struct {
	wire.Effect
	t    *testing.T
	text string
}

// summary returns the effect's outcome, or its state if it does not have an outcome yet. A
// successful effect is reported as "completed" or "accepted". Once an accepted job has finished,
// the job's outcome is appended, as in "accepted, succeeded".
func (e effect) summary() string {
	switch {
	case e.Completion != nil:
		return fmt.Sprintf("%s, %s", e.Means, e.Completion.Outcome)
	case e.Outcome == "succeeded":
		return string(e.Means)
	case e.Outcome != "":
		return string(e.Outcome)
	}
	return string(e.State)
}

func (e effect) wantSummary(summary string) effect {
	e.t.Helper()
	if e.summary() != summary {
		e.t.Fatalf("the effect is %s, want %s: %s", e.summary(), summary, e.text)
	}
	return e
}

// wantResponseLost checks that the effect is unknown because the connection was closed.
func (e effect) wantResponseLost() effect {
	e.t.Helper()
	if e.wantSummary("unknown"); e.Unknown.Reason != "response_lost" {
		e.t.Fatalf("the reason is %s, want response_lost: %s", e.Unknown.Reason, e.text)
	}
	return e
}

func (e effect) wantRef(ref string) effect {
	e.t.Helper()
	if e.ProviderRef != ref {
		e.t.Fatalf("provider_ref is %q, want %q", e.ProviderRef, ref)
	}
	return e
}

// wantProbeVerdicts probes the node's first operation file, and checks the exit code and the
// verdict for each given guarantee.
func (n *testNode) wantProbeVerdicts(code int, verdicts map[string]string, flags ...string) {
	n.t.Helper()
	r := n.run(append([]string{"operation", "probe", filepath.Join(n.dir, "operations", "0.yaml"), "--yes", "--json"}, flags...)...)
	var report struct {
		Promises []struct {
			Promise string `json:"promise"`
			Verdict string `json:"verdict"`
		} `json:"promises"`
	}
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil || r.code != code {
		n.t.Fatalf("probe: exit code %d, want %d\n%s%s", r.code, code, r.stdout, r.stderr)
	}
	got := map[string]string{}
	for _, p := range report.Promises {
		got[p.Promise] = p.Verdict
	}
	for promise, want := range verdicts {
		if got[promise] != want {
			n.t.Errorf("%s: %q, want %q\n%s", promise, got[promise], want, r.stdout)
		}
	}
}

func decode[T any](t *testing.T, r response) (v T) {
	t.Helper()
	check(t, json.Unmarshal(r.body, &v, json.MatchCaseInsensitiveNames(true)))
	return v
}
