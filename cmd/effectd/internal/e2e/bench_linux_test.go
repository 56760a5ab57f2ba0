package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Every mode measures `effectd serve` in another process, with the user's memory settings and an
// operation that has keep_trying. No signal leaves that process, and only SIGKILL leaves files.
func TestBenchMeasuresAChildProcessThatEndsWithIt(t *testing.T) {
	tiertest.System(t)
	for _, c := range []struct {
		flags  string
		signal syscall.Signal
	}{
		{"--duration 2s", syscall.SIGINT},
		{"--duration 1m --api", syscall.SIGKILL},
		{"--duration 2s --queue", syscall.SIGTERM},
		{"--duration 1m --service https --keep-alive", syscall.SIGTERM},
		{"--effects 1000000", syscall.SIGINT},
		{"--effects 1000000 --controls", syscall.SIGHUP},
		{"--effects 1000000 --archive", syscall.SIGTERM},
	} {
		t.Run(c.flags, func(t *testing.T) {
			dir := t.TempDir()
			bench := exec.CommandContext(t.Context(), os.Args[0], append([]string{"bench", "--in-flight", "2", "--dir", dir}, strings.Fields(c.flags)...)...)
			bench.Env = append(os.Environ(), "GOMEMLIMIT=300MiB")
			bench.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			var stderr strings.Builder
			bench.Stderr = &stderr
			if c.signal == syscall.SIGHUP && signal.Ignored(c.signal) { // under nohup, bench inherits that setting
				c.signal = syscall.SIGTERM
			}
			if err := bench.Start(); err != nil {
				t.Fatal(err)
			}
			var node benchNode
			eventually(t, "a node of bench", func() bool { return node.read(dir) })
			if node.pid == bench.Process.Pid || node.args[1] != "serve" {
				t.Errorf("the node is %q, want a child process that runs serve", node.args)
			}
			if !slices.Contains(node.environment, "GOMEMLIMIT=300MiB") {
				t.Error("the node lacks GOMEMLIMIT, want the value that bench has")
			}
			if !strings.Contains(node.operation, "\nkeep_trying: true\n") {
				t.Errorf("the operation is %q, want keep_trying", node.operation)
			}

			target := bench.Process.Pid
			if c.signal == syscall.SIGINT {
				target = -target // Ctrl-C signals the whole group
			}
			if err := syscall.Kill(target, c.signal); err != nil {
				t.Fatal(err)
			}
			_ = bench.Wait()
			if c.signal == syscall.SIGKILL {
				eventually(t, "the end of the node", func() bool { return len(readProcessList(node.pid, "cmdline")) < 2 })
				return
			}
			if !strings.Contains(stderr.String(), "interrupted") {
				t.Errorf("the error is %q, want \"interrupted\"", stderr.String())
			}
			if err := syscall.Kill(-bench.Process.Pid, 0); err == nil {
				t.Error("a process of the group is left, want none")
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("left %v (%v), want no files", left, err)
			}
		})
	}
}

type benchNode struct {
	pid               int
	args, environment []string
	operation         string
}

// read describes a running node below dir, and reports whether it has found one.
func (n *benchNode) read(dir string) bool {
	ledgers, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	for _, data := range ledgers {
		info, err := nodefile.Read(data)
		if err != nil {
			continue
		}
		operation, err := os.ReadFile(filepath.Join(data, "operations", "charge.yaml"))
		*n = benchNode{info.PID, readProcessList(info.PID, "cmdline"), readProcessList(info.PID, "environ"), string(operation)}
		if err == nil && len(n.args) > 1 && len(n.environment) > 1 {
			return true
		}
	}
	return false
}

// readProcessList splits a file in /proc, which is missing or empty once the process has ended.
func readProcessList(pid int, name string) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return strings.Split(string(text), "\x00")
}
