// Package child runs "effectd serve" as a child process, so that callers can kill it.
package child

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/embedded"
)

// A Node is one "effectd serve" process. It does not outlive its parent.
type Node struct {
	Ready embedded.Ready // the message that the node printed when it became ready

	cmd    *exec.Cmd
	exited chan struct{}
}

const readyTimeout = time.Minute

// Serve starts the program and waits until it is ready. If stderr is nil, the node's log is
// discarded.
func Serve(ctx context.Context, program string, stderr *os.File, args ...string) (*Node, error) {
	c := &Node{cmd: exec.Command(program, append([]string{"serve", "--json"}, args...)...), exited: make(chan struct{})}
	if stderr != nil {
		c.cmd.Stderr = stderr
	}
	c.cmd.SysProcAttr, c.cmd.Env = processAttributes(), append(Environ(), "EFFECTD_MARKS=off") // the ledger is temporary
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start the node: %w", err)
	}
	started, first := make(chan error, 1), make(chan string, 1)
	go func() {
		defer close(c.exited)
		runtime.LockOSThread() // Pdeathsig is sent when the thread that started the child exits
		defer runtime.UnlockOSThread()
		err := c.cmd.Start()
		if err == nil && runtime.GOOS != "linux" {
			var stop func()
			if _, stop, err = startWatchdog(c.cmd.Process.Pid); err == nil {
				defer stop()
			} else {
				_ = c.cmd.Process.Kill()
				_ = c.cmd.Wait()
			}
		}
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
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	select {
	case line := <-first:
		if err := json.Unmarshal([]byte(line), &c.Ready); err != nil || !c.Ready.Ready || !c.Ready.Trusted {
			c.Kill()
			return nil, fmt.Errorf("the node did not become ready: %s", line)
		}
		return c, nil
	case <-ctx.Done():
		c.Kill()
		return nil, fmt.Errorf("the node did not become ready: %w", context.Cause(ctx))
	}
}

// startWatchdog replaces Pdeathsig on other systems. It starts a shell that kills pid when the pipe
// closes, as it does when this process dies.
func startWatchdog(pid int) (pipe io.Closer, stop func(), err error) {
	shell := exec.Command("/bin/sh", "-c", `trap '' HUP INT TERM; read line; kill -9 "$0"`, strconv.Itoa(pid))
	if pipe, err = shell.StdinPipe(); err == nil {
		err = shell.Start()
	}
	return pipe, func() { _ = shell.Process.Kill(); _ = shell.Wait() }, err
}

// Resident returns the process's resident set size in bytes.
func (n *Node) Resident() (int64, error) { return n.readMemoryStat("VmRSS:") }

// Peak returns the process's peak resident set size in bytes.
func (n *Node) Peak() (int64, error) { return n.readMemoryStat("VmHWM:") }

func (n *Node) readMemoryStat(name string) (int64, error) {
	if runtime.GOOS != "linux" {
		return 0, errors.New("a node's memory usage can be measured only on Linux")
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.cmd.Process.Pid))
	var kib int64
	if err == nil {
		_, rest, _ := strings.Cut(string(text), name)
		_, err = fmt.Sscan(rest, &kib)
	}
	if err != nil {
		return 0, fmt.Errorf("read the node's memory usage: %w", err)
	}
	return kib << 10, nil
}

// Kill sends SIGKILL and waits for the process to exit.
func (n *Node) Kill() {
	_ = n.cmd.Process.Kill()
	<-n.exited
}

// Stop shuts the node down gracefully, and kills it if ctx is done first.
func (n *Node) Stop(ctx context.Context) error {
	if err := n.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop the node: %w", err)
	}
	select {
	case <-n.exited:
		return nil
	case <-ctx.Done():
		n.Kill()
		return fmt.Errorf("stop the node: %w", context.Cause(ctx))
	}
}
