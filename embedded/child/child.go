// Package child runs "effectd serve" as a process of its own, for who wants to kill it.
package child

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded"
)

// Node is one life of "effectd serve". It does not outlive who started it.
type Node struct {
	Ready embedded.Ready // what it said when it served

	cmd  *exec.Cmd
	over chan struct{}
}

const readyWithin = time.Minute

// Serve starts the program and waits until it serves. Its log goes to stderr, or
// nowhere.
func Serve(ctx context.Context, program string, stderr *os.File, args ...string) (*Node, error) {
	c := &Node{cmd: exec.Command(program, append([]string{"serve", "--json"}, args...)...), over: make(chan struct{})}
	if stderr != nil {
		c.cmd.Stderr = stderr
	}
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start the node: %w", err)
	}
	started, first := make(chan error, 1), make(chan string, 1)
	go func() {
		defer close(c.over)
		runtime.LockOSThread() // with this thread the kernel ends it, too
		defer runtime.UnlockOSThread()
		err := c.cmd.Start()
		started <- err
		if err != nil {
			return
		}
		lines := bufio.NewScanner(out)
		if lines.Scan() {
			first <- lines.Text()
		}
		close(first)
		for lines.Scan() {
		}
		_ = c.cmd.Wait()
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start the node: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	select {
	case line := <-first:
		if err := json.Unmarshal([]byte(line), &c.Ready); err != nil || !c.Ready.Ready || !c.Ready.Trusted {
			c.Kill()
			return nil, fmt.Errorf("the node does not serve: %s", line)
		}
		return c, nil
	case <-ctx.Done():
		c.Kill()
		return nil, fmt.Errorf("the node does not serve: %w", context.Cause(ctx))
	}
}

// Resident is how many bytes of memory it holds.
func (c *Node) Resident() (int64, error) { return c.memory("VmRSS:") }

// Peak is the most that [Node.Resident] has ever been.
func (c *Node) Peak() (int64, error) { return c.memory("VmHWM:") }

func (c *Node) memory(name string) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.cmd.Process.Pid))
	var kib int64
	if err == nil {
		_, rest, _ := strings.Cut(string(text), name)
		_, err = fmt.Sscan(rest, &kib)
	}
	if err != nil {
		return 0, fmt.Errorf("memory of the node: %w", err)
	}
	return kib << 10, nil
}

// Kill ends it without a chance to clean up.
func (c *Node) Kill() {
	_ = c.cmd.Process.Kill()
	<-c.over
}

// Stop ends it gracefully.
func (c *Node) Stop(ctx context.Context) error {
	if err := c.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop the node: %w", err)
	}
	select {
	case <-c.over:
		return nil
	case <-ctx.Done():
		c.Kill()
		return fmt.Errorf("stop the node: %w", context.Cause(ctx))
	}
}
