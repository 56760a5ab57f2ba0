package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/tiertest"
)

// A killed node counts as stopped once its lock is released, even while its process is a zombie.
func TestZombieNodeCountsAsStopped(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	cmd := exec.Command(effectdBinaryPath(t), "serve", "--data", dir, "--listen", "127.0.0.1:0")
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
	effectd(t, "ledger", "status", "--data", dir).want(t, int(exitUnreachable)).wantStderr(t, "killed")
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
	program := effectdBinaryPath(t) // Build the binary first, so that it is not placed in tmp.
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
