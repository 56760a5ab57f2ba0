package filelock

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Every release locks these files with flock(2), so commands of different releases take turns.
func TestLockIsAnFlockThatEndsWithUnlock(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "lock")
	unlock, err := Lock(t.Context(), path)
	must(err)
	other, err := os.Open(path)
	must(err)
	defer other.Close()
	if err := syscall.Flock(int(other.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Fatalf("flock of a locked file = %v, want %v", err, syscall.EWOULDBLOCK)
	}

	// A background node outlives the command that starts it under a lock.
	child := exec.CommandContext(t.Context(), "sleep", "600")
	must(child.Start())
	t.Cleanup(func() { _ = child.Wait() })
	unlock()
	must(syscall.Flock(int(other.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))

	ctx, cancel := context.WithTimeout(t.Context(), 3*pollInterval)
	defer cancel()
	if _, err := Lock(ctx, path); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Lock of a locked file = %v, want %v", err, context.DeadlineExceeded)
	}
}
