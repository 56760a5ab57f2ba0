package upstream

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// stopGrace is how long a server may take to exit after the end of its input, and again after SIGTERM.
const stopGrace = time.Second

// watchdogScript ends its process group when its input ends, which happens even if the guard is killed.
// A signal from the kernel would reach only the guard's own child, which is often a launcher such as npx.
const watchdogScript = `trap '' TERM; read _; kill -TERM 0; sleep 1; kill -KILL 0`

// A Process is a server that runs as a child, in this process's directory.
type Process struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *os.File
	lines  *bufio.Reader
	exited chan struct{}
	err    error // of the exit
}

// Start starts a server in a process group of its own.
func Start(command, env []string, stderr io.Writer) (*Process, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = env
	out, childOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childOut.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr, cmd.WaitDelay = childOut, stderr, &syscall.SysProcAttr{Setpgid: true}, stopGrace
	p := &Process{cmd: cmd, out: out, lines: bufio.NewReaderSize(out, 64<<10), exited: make(chan struct{})}
	if p.in, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		out.Close()
		return nil, fmt.Errorf("start the server: %w", err)
	}
	endGroup := p.startWatchdog()
	go func() {
		p.err = cmd.Wait()
		endGroup()
		close(p.exited)
	}()
	return p, nil
}

// startWatchdog returns a function that ends the server's remaining processes.
func (p *Process) startWatchdog() (endGroup func()) {
	watchdog := exec.Command("/bin/sh", "-c", watchdogScript)
	watchdog.Env, watchdog.Dir = []string{"PATH=/usr/bin:/bin"}, "/"
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: p.cmd.Process.Pid}
	in, err := watchdog.StdinPipe()
	if err != nil || watchdog.Start() != nil { // a container may have no shell
		return func() { p.signal(syscall.SIGKILL) }
	}
	go func() { _ = watchdog.Wait() }()
	return func() { _ = in.Close() }
}

func (p *Process) signal(s syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, s) }

func (p *Process) exitsSoon() bool {
	select {
	case <-p.exited:
		return true
	case <-time.After(stopGrace):
		return false
	}
}

// Ready implements [Server].
func (p *Process) Ready(context.Context) error { return nil }

// Send implements [Server].
func (p *Process) Send(message []byte) error {
	_, err := p.in.Write(append(message, '\n'))
	return err
}

// Receive implements [Server]. The error is an [*exec.ExitError] if the server has failed.
func (p *Process) Receive() (Message, error) {
	line, err := p.lines.ReadBytes('\n')
	if len(line) > 0 {
		return Message{Text: bytes.TrimSuffix(line, []byte("\n"))}, nil
	}
	if p.out.Close(); p.exitsSoon() {
		err = cmp.Or(p.err, err)
	}
	return Message{}, err
}

// Close implements [Server].
func (p *Process) Close() error {
	_ = p.in.Close() // the server's exit may have closed it
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if !p.exitsSoon() {
			p.signal(s)
		}
	}
	<-p.exited
	// A process that has left the group may still hold the pipe.
	_ = p.out.SetReadDeadline(time.Now().Add(stopGrace))
	return nil
}
