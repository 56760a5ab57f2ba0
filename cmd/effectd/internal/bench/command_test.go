package bench

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/child"
)

// A measuredCommand is a child process whose time and memory are recorded.
type measuredCommand struct {
	*exec.Cmd
	output bytes.Buffer
	began  time.Time
	peak   chan int64
}

// A usage is the cost of one command, or of several in turn.
type usage struct {
	elapsed, cpu time.Duration
	peakMiB      float64
}

func (u usage) plus(next usage) usage {
	return usage{u.elapsed + next.elapsed, u.cpu + next.cpu, max(u.peakMiB, next.peakMiB)}
}

func newMeasuredCommand(b *testing.B, program string, args ...string) *measuredCommand {
	c := &measuredCommand{Cmd: exec.CommandContext(b.Context(), program, args...), peak: make(chan int64, 1)}
	c.Env, c.Stdout, c.Stderr = child.Environ(), &c.output, &c.output
	return c
}

func (c *measuredCommand) start() error {
	c.began = time.Now()
	if err := c.Start(); err != nil {
		return err
	}
	go func() { c.peak <- watchPeakMemory(c.Process.Pid) }()
	return nil
}

// wait returns the usage even if the command has failed.
func (c *measuredCommand) wait() (usage, error) {
	err := c.Wait()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", c, err, &c.output)
	}
	return usage{time.Since(c.began), c.ProcessState.UserTime() + c.ProcessState.SystemTime(), float64(<-c.peak >> 20)}, err
}

func (c *measuredCommand) run() (usage, error) {
	if err := c.start(); err != nil {
		return usage{}, err
	}
	return c.wait()
}

func runCommand(b *testing.B, program string, args ...string) usage {
	used, err := newMeasuredCommand(b, program, args...).run()
	stopOn(b, err)
	return used
}

// watchPeakMemory returns a process's peak resident bytes once it has exited, on Linux. The figure
// from wait(2) would include the memory of this process at the fork.
func watchPeakMemory(pid int) int64 {
	for peakKiB := int64(0); ; time.Sleep(20 * time.Millisecond) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		if _, err := fmt.Sscan(rest, &peakKiB); err != nil {
			return peakKiB << 10
		}
	}
}
