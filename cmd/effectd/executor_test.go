package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var natsReplyCommandPattern = regexp.MustCompile(`(?m)^nats (.* reply .*)$`)

// Both of the example executors in the documentation work. One is a Go program, and the other is a
// script that is run by the `nats` CLI.
func TestDocumentedExecutorsWork(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	page := readDocPage(t, "adapters.md")
	text, err := os.ReadFile("../../docs/executor/main.go")
	if err != nil {
		t.Fatal(err)
	}
	if shown := extractCodeBlocks(page, "go"); len(shown) != 1 || !strings.Contains(string(text), shown[0]) {
		t.Error("the page's executor differs from the program")
	}
	dir := newLedgerDir(t)
	if err := os.WriteFile(filepath.Join(dir, "operations", "ship.yaml"), []byte(extractCodeBlocks(page, "yaml")[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	effectd(t, "task", "open", "shop", "--holder", "main/producer", "--data", dir).want(t, 0)
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &node)

	t.Run("go", func(t *testing.T) {
		program := filepath.Join(t.TempDir(), "executor")
		if out, err := exec.Command("go", "build", "-o", program, "../../docs/executor").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		runExecutor(t, dir, exec.Command(program, node.NATSURL, filepath.Join(dir, "keys", "executor.nk")))
	})
	t.Run("cli", func(t *testing.T) {
		cli, err := exec.LookPath("nats")
		if home, _ := os.UserHomeDir(); err != nil {
			cli, err = exec.LookPath(filepath.Join(home, "go", "bin", "nats"))
		}
		if _, none := exec.LookPath("jq"); err != nil || none != nil {
			t.Skip("needs nats and jq")
		}
		line := natsReplyCommandPattern.FindStringSubmatch(page)
		if line == nil {
			t.Fatal("the page has no nats CLI command")
		}
		work := t.TempDir()
		if err := os.WriteFile(filepath.Join(work, "ship.sh"), []byte(extractCodeBlocks(page, "bash")[0]), 0o700); err != nil {
			t.Fatal(err)
		}
		args := strings.NewReplacer("nats://127.0.0.1:4222", node.NATSURL, "effectd-data", dir).Replace(line[1])
		cmd := exec.Command(cli, strings.Fields(args)...)
		cmd.Dir, cmd.Env = work, append(os.Environ(), "HOME="+work)
		runExecutor(t, dir, cmd)
	})
}

// runExecutor starts cmd as an executor, and keeps it running until it has successfully performed
// one effect, which ships an order.
func runExecutor(t *testing.T, dir string, cmd *exec.Cmd) {
	t.Helper()
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		_ = cmd.Wait()
		t.Log(log.String())
	}()
	for deadline := time.Now().Add(waitTimeout); ; {
		x := decodeJSON[wire.Effect](t, effectd(t, "submit", "-t", "shop", "-o", "ship", "--wait", "terminal", "--json", "--data", dir, `{"order":"o-1"}`))
		switch {
		case x.Outcome == events.OutcomeSucceeded && x.ProviderRef == "p-"+string(x.EffectID):
			return
		case x.Outcome != events.OutcomeNoEffect || time.Now().After(deadline):
			// A `no_effect` outcome only means that the executor has not subscribed yet, so it is
			// retried until the deadline. Anything else fails the test.
			t.Fatalf("%s %s %+v", x.State, x.Outcome, x.Evidence)
		}
	}
}
