package child

import (
	"os/exec"
	"syscall"
	"testing"
)

func TestWatchdogKillsOnlyWhenItsPipeCloses(t *testing.T) {
	for _, want := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		node := exec.CommandContext(t.Context(), "sleep", "300")
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		pipe, stop, err := startWatchdog(node.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		if want == syscall.SIGKILL {
			t.Cleanup(stop)
			_ = pipe.Close()
		} else {
			stop()
			_ = node.Process.Signal(want)
		}
		_ = node.Wait()
		if got := node.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("the process ended with %v, want %v", got, want)
		}
	}
}
