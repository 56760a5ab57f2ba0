package background

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestStopOutlastsDefaultShutdownBudget(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h, err := home.Init(filepath.Join(t.TempDir(), "data"), home.InitOptions{Now: time.Now()}, func(*home.Home) error { return nil })
	must(err)
	// The process only receives the signal. The test holds the node's lock.
	process := exec.CommandContext(t.Context(), "sleep", "600")
	must(process.Start())
	t.Cleanup(func() { _ = process.Wait() })
	lockFile := filepath.Join(h.Dir(), "lock")
	must(os.WriteFile(lockFile, []byte(strconv.Itoa(process.Process.Pid)), 0o600))
	must(nodefile.Write(h.Dir(), nodefile.Info{PID: process.Process.Pid}))
	unlock, err := filelock.Lock(t.Context(), lockFile)
	must(err)

	tiertest.Bubble(t, func(t *testing.T) {
		const shutdown = 11 * time.Minute
		start, warnings := time.Now(), 0
		time.AfterFunc(shutdown, unlock)
		_, err := Node{Home: h, Warn: func(string, ...any) { warnings++ }}.Stop(t.Context())
		if waited := time.Since(start); err != nil || waited < shutdown || warnings != 1 {
			t.Errorf("Stop = %v after %v and %d warnings, want nil after %v and 1", err, waited, warnings, shutdown)
		}
	})
}

func TestStopSignalsOnlyOnce(t *testing.T) {
	for _, c := range []struct {
		name    string
		prepare func(t *testing.T, n Node) error
		want    syscall.Signal
	}{
		{"a running node", func(*testing.T, Node) error { return nil }, syscall.SIGTERM},
		{"a stopping node", func(t *testing.T, n Node) error { return MarkStopping(t.Context(), n.Home.Dir()) }, syscall.SIGKILL},
		{"after an interrupted command", func(t *testing.T, n Node) error {
			other := exec.CommandContext(t.Context(), "sleep", "600") // receives the first signal
			if err := other.Start(); err != nil {
				return err
			}
			t.Cleanup(func() { _ = other.Wait() })
			return n.signalOnce(t.Context(), other.Process.Pid)
		}, syscall.SIGKILL},
		{"a later node with the same PID", func(t *testing.T, n Node) error {
			later := time.Now().Add(time.Minute)
			return errors.Join(MarkStopping(t.Context(), n.Home.Dir()), os.Chtimes(filepath.Join(n.Home.Dir(), "lock"), later, later))
		}, syscall.SIGTERM},
	} {
		t.Run(c.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			h, err := home.Init(filepath.Join(t.TempDir(), "data"), home.InitOptions{Now: time.Now()}, func(*home.Home) error { return nil })
			must(err)
			process := exec.CommandContext(t.Context(), "sleep", "600")
			must(process.Start())
			lockFile := filepath.Join(h.Dir(), "lock")
			must(os.WriteFile(lockFile, []byte(strconv.Itoa(process.Process.Pid)), 0o600))
			must(nodefile.Write(h.Dir(), nodefile.Info{PID: process.Process.Pid}))
			unlock, err := filelock.Lock(t.Context(), lockFile)
			must(err)
			defer unlock()
			must(c.prepare(t, Node{Home: h}))

			tiertest.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := (Node{Home: h}).Stop(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Stop = %v, want it to wait for the node", err)
				}
			})
			// The first fatal signal decides the exit status, so SIGKILL shows that Stop sent none.
			if c.want == syscall.SIGKILL {
				must(process.Process.Kill())
			}
			_ = process.Wait()
			if status, _ := process.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != c.want {
				t.Errorf("the process was ended by %v, want %v", status.Signal(), c.want)
			}
		})
	}
}
