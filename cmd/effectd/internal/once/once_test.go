package once

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/client"
)

// newInput returns a pipe that stays open until the test ends, and then waits for all children.
func newInput(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := errors.Join(r.Close(), w.Close())
		for !errors.Is(err, syscall.ECHILD) {
			_, err = syscall.Wait4(-1, nil, 0, nil)
		}
	})
	return r
}

func checkScript(t *testing.T, script string, code int, text string) {
	t.Helper()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	c := Call{Command: []string{"bash", "-c", script}, NothingDone: []int{7}, Environ: os.Environ(), OwnsProcess: true, Stdin: newInput(t)}
	err := c.execute("", nil, signals)
	got, ok := errors.AsType[*ExitError](err)
	if !ok || got.Code != code || !strings.Contains(err.Error(), text) || errors.Is(err, client.ErrNothingDone) != (text == nothingDone) {
		t.Errorf("%s: error = %v (%#[2]v), want code %d and %q", script, err, code, text)
	}
	if got, want := errors.Is(err, context.Canceled), text != nothingDone; got != want { // invariant O5
		t.Errorf("%s: abandoned = %v, want %v", script, got, want)
	}
}

const nothingDone = "nothing was done"

// Invariant O4.
func TestExitCodeProvesNothingAfterSignal(t *testing.T) {
	checkScript(t, `trap "exit 0" TERM; kill $PPID; while :; do :; done`, 143, "after a signal")
	checkScript(t, `trap "exit 7" TERM; kill $PPID; while :; do :; done`, 7, "after a signal")
	checkScript(t, `cat <&0 & kill $PPID; wait`, 143, "children are still running")
}

// Invariant O3.
func TestRunningChildKeepsTheKey(t *testing.T) {
	t.Run("child closes the pipe", func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("only Linux has subreapers")
		}
		checkScript(t, `true & wait; exit 7`, 7, nothingDone)
		checkScript(t, `exec 50>&-; cat <&0 & exit 7`, 7, "children are still running")
	})
	t.Run("beside an unrelated child", func(t *testing.T) {
		unrelated := exec.Command("sleep", "600")
		if err := unrelated.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = unrelated.Process.Kill() }()
		checkScript(t, `exit 7`, 7, nothingDone)
		checkScript(t, `cat <&0 & exit 7`, 7, "children are still running")
	})
}
