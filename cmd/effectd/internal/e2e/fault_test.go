package e2e

import (
	"bufio"
	"bytes"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When a node is killed, it leaves its node.json file behind. Despite the stale file, commands
// correctly report that the node was killed, `verify` reads the data directory offline, and a new
// node starts normally.
func TestCommandsAfterNodeIsKilled(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	if code := serveInChildProcess(t, dir).signalAndWait(t, syscall.SIGKILL); code == 0 {
		t.Fatal("the node exited with code 0 instead of being killed")
	}
	if !exists(filepath.Join(dir, "node.json")) {
		t.Fatal("node.json is missing, so this test proves nothing")
	}
	effectd(t, "list", "--data", dir).want(t, 4).wantStderr(t, "killed", "effectd serve")
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); !strings.Contains(r.out, "killed") {
		t.Errorf("want doctor to report that the node was killed:\n%s", r.out)
	}
	if r := effectd(t, "user", "add", "later", "--role", "auditor", "--data", dir).want(t, 0); !strings.Contains(r.out, "when the node next starts") {
		t.Errorf("want a note that the user is added when the node next starts:\n%s", r.out)
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
	serve(t, dir)
	effectd(t, "ledger", "status", "--as", "later", "--data", dir).want(t, 0)
}

// A node keeps running if the reader of its log output stalls or exits.
func TestNodeSurvivesBlockedLogOutput(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, gone := range map[string]bool{"reader stalls": false, "reader exits": true} {
		t.Run(name, func(t *testing.T) {
			dir := newLedgerDir(t)
			read, write, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer read.Close()
			if !gone {
				fillPipe(t, write)
			}
			cmd := exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0")
			cmd.Stderr = write
			node := startAndWaitForOutput(t, cmd, "effectd serves")
			write.Close()
			if gone {
				read.Close()
			}
			// SIGHUP triggers a reload, which makes the node write a log message.
			if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			effectd(t, "task", "open", "x", "--data", dir).want(t, 0)
			if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
				t.Errorf("exit code %d", code)
			}
		})
	}
}

// fillPipe writes to a pipe until it is full.
func fillPipe(t *testing.T, pipe *os.File) {
	t.Helper()
	err := pipe.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for err == nil {
		_, err = pipe.Write(make([]byte, 100))
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
}

// An untrusted ledger still serves reads and reports why it is untrusted. `ledger status` exits
// with code 4.
func TestUntrustedLedgerIsReadOnly(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	if err := os.RemoveAll(filepath.Join(dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	node := serve(t, dir)
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil || !ready.Ready || ready.Trusted || ready.Reason == "" {
		t.Fatalf("ready line %s: %v", node.first, err)
	}
	s := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 4))
	if s.Trusted || s.Reason == "" {
		t.Errorf("status: %+v", s)
	}
	effectd(t, "list", "--data", dir).want(t, 0)
	effectd(t, "task", "open", "x", "--data", dir).want(t, 4).wantStderr(t, "ledger_untrusted", "effectd doctor")
	if r := effectd(t, "doctor", "--data", dir).want(t, 4); !strings.Contains(r.out, "NOT TRUSTED") {
		t.Error(r.out)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
}

// logBlockFile returns the path of the JetStream block file that contains a stopped node's log. It
// fails the test unless there is exactly one such file.
func logBlockFile(t *testing.T, dir string) string {
	blocks, err := filepath.Glob(filepath.Join(dir, "nats", "jetstream", "*", "streams", "EFFECTS", "msgs", "*.blk"))
	if err != nil || len(blocks) != 1 {
		t.Fatalf("blocks %v: %v", blocks, err)
	}
	return blocks[0]
}

// flipBit corrupts the given block file by flipping one bit in the log entry that contains text.
func flipBit(t *testing.T, block, text string) {
	body, err := os.ReadFile(block)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(body, []byte(text))
	if at < 0 {
		t.Fatal("the block does not contain the text")
	}
	body[at] ^= 1
	if err := os.WriteFile(block, body, 0o600); err != nil {
		t.Fatal(err)
	}
}

// This test damages the log in a way that makes the NATS server truncate it. `verify` must report
// that the anchor is ahead of the log, without modifying the store, and `rebuild` must refuse to
// discard the projection.
func TestTruncatedLogIsDetected(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir).signalAndWait(t, syscall.SIGTERM)
	block := logBlockFile(t, dir)
	flipBit(t, block, "access-changed")
	if err := os.Remove(filepath.Join(filepath.Dir(block), "index.db")); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(block)
	if err != nil {
		t.Fatal(err)
	}
	r := effectd(t, "verify", "--json", "--data", dir).want(t, 4)
	if report := decodeJSON[audit.Report](t, r); report.First == nil || !strings.Contains(report.First.Message, "the anchor has recorded") {
		t.Errorf("report: %s", r.out)
	}
	effectd(t, "rebuild", "--data", dir).want(t, 4).wantStderr(t, "the anchor has recorded")
	if after, err := os.ReadFile(block); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the store was changed: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	effectd(t, "verify", "--data", dir).want(t, 4)
	effectd(t, "doctor", "--data", dir).want(t, 1)
}

// `verify` fails if a bit is flipped in the store, and reports the position of the damage.
func TestVerifyDetectsFlippedBit(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	flipBit(t, logBlockFile(t, dir), "access-changed")
	r := effectd(t, "verify", "--json", "--data", dir)
	if r.code == 0 {
		t.Fatalf("verified: %s", r.out)
	}
	if report := decodeJSON[audit.Report](t, r); report.First == nil || report.First.Position.Seq != 2 {
		t.Errorf("report: %s", r.out)
	}
}

// A node's first output line contains the health endpoint address, even if the port was chosen
// dynamically.
func TestServePrintsHealthAddress(t *testing.T) {
	t.Parallel()
	node := invocation{}.start(t, "serve", "--data", newLedgerDir(t), "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0")
	_, at, _ := strings.Cut(node.first, "health and metrics on ")
	answer, err := http.Get(at + "/readyz")
	if err != nil {
		t.Fatalf("%q: %v", node.first, err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Errorf("%s/readyz: %s", at, answer.Status)
	}
}

// A killed node counts as stopped once its lock is released, even while its process is a zombie.
func TestZombieNodeCountsAsStopped(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	cmd := exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0")
	out, in := io.Pipe()
	cmd.Stdout = in
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = in.Close(); _ = cmd.Wait() })
	if line := bufio.NewScanner(out); !line.Scan() {
		t.Fatal("the node did not start")
	}
	if err := cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(cmd.Process.Pid, 0); err != nil {
		t.Fatalf("not a zombie: %v", err)
	}
	effectd(t, "ledger", "status", "--data", dir).want(t, int(cli.ExitUnreachable)).wantStderr(t, "killed")
	if r := effectd(t, "doctor", "--data", dir); !strings.Contains(r.out, "the previous node process was killed") {
		t.Error(r.out)
	}
	if r := effectd(t, "verify", "--data", dir).want(t, 0); !strings.Contains(r.out, "Every rule holds") {
		t.Error(r.out)
	}
}

// If a command is killed and leaves its temporary copy of the store behind, a later command removes
// that copy. Copies that are still in use, and directories that effectd did not create, are left
// alone.
func TestStoreCopyLeftByKilledCommandIsRemoved(t *testing.T) {
	tiertest.System(t)
	dir, tmp := newLedgerDir(t), t.TempDir()
	program := testkit.Effectd(t) // Build the binary first, so that it is not placed in tmp.
	t.Setenv("TMPDIR", tmp)
	copies := func() []string {
		all, err := filepath.Glob(filepath.Join(tmp, "effectd-copy-*"))
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	for begun := time.Now(); len(copies()) == 0; {
		if time.Since(begun) > waitTimeout {
			t.Fatal("no command was killed while it had a copy")
		}
		cmd := exec.Command(program, "verify", "--data", dir)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		for over := false; !over && len(copies()) == 0; {
			select {
			case err := <-ended:
				over = true
				ended <- err
			default:
			}
		}
		_ = cmd.Process.Kill() // the process may already have exited
		<-ended
	}

	effectd(t, "verify", "--data", dir).want(t, 0)
	if left := copies(); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	used, err := home.NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	mine := filepath.Join(tmp, "effectd-copy-mine", "store", "letter")
	if err := os.MkdirAll(mine, 0o700); err != nil {
		t.Fatal(err)
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
	if !exists(used.Dir()) || !exists(mine) || len(copies()) != 2 {
		t.Errorf("left: %v", copies())
	}
	if err := used.Remove(); err != nil || len(copies()) != 1 {
		t.Errorf("%v, left: %v", err, copies())
	}
}
