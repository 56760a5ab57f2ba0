package mcpcall

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/effectd/effectd/dispatcher/internal/procgroup"
	"github.com/effectd/effectd/events"
)

const (
	// stopGracePeriod is how long a server is given to exit after its standard input is closed. It
	// also limits how long we keep reading the server's output after the server has exited.
	stopGracePeriod = time.Second
	// maxStderrBytes is the number of bytes of standard error that are kept.
	maxStderrBytes = 64 << 10
)

// A process is a running stdio server. Concurrent requests share its pipes.
type process struct {
	pool          *Pool
	cmd           *exec.Cmd
	stdin, stdout *os.File
	stderr        truncatingBuffer // must not be read until `exited` is closed
	writing       chan struct{}    // acts as a mutex for writes to stdin
	notices       chan []byte      // outgoing messages that do not expect a response

	stop    context.CancelFunc
	exited  chan struct{}
	ended   chan struct{} // closed when no more responses can arrive
	readErr error         // set before ended is closed

	mu      sync.Mutex
	waiting map[int64]chan *message
}

// startProcess starts a server in a new process group.
func startProcess(pool *Pool, server Server) (*process, error) {
	stdin, toServer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	fromServer, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, toServer.Close())
	}
	defer stdout.Close()
	p := &process{pool: pool, stdin: toServer, stdout: fromServer, writing: make(chan struct{}, 1), notices: make(chan []byte, maxQueuedReplies),
		exited: make(chan struct{}), ended: make(chan struct{}), waiting: map[int64]chan *message{}}
	// Put the command's directory on PATH, because a launcher such as npx expects its interpreter
	// there.
	env := []string{"PATH=" + filepath.Dir(server.Command[0]) + ":/usr/local/bin:/usr/bin:/bin", "LANG=C.UTF-8"}
	p.cmd = &exec.Cmd{Path: server.Command[0], Args: server.Command, Dir: cmp.Or(server.Dir, "/"), Env: append(env, server.Env...),
		Stdin: stdin, Stdout: stdout, Stderr: &p.stderr, WaitDelay: stopGracePeriod / 10, SysProcAttr: processAttributes()}
	started := make(chan error)
	pool.processes.Go(func() { p.run(started) })
	if err := <-started; err != nil {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok && pathErr.Path == p.cmd.Path {
			err = pathErr.Err
		}
		return nil, errors.Join(err, toServer.Close(), fromServer.Close())
	}
	stopping, stop := context.WithCancel(context.Background())
	p.stop = stop
	pool.processes.Go(p.readLoop)
	pool.processes.Go(func() { p.supervise(stopping) })
	return p, nil
}

// run starts the server and waits for it to exit. It stays locked to its OS thread, because the
// kernel kills the server when the thread that started the server exits.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := p.cmd.Start(); err != nil {
		started <- err
		return
	}
	defer procgroup.Tie(p.cmd.Process.Pid)()
	started <- nil
	_ = p.cmd.Wait() // formatExitReport gets the exit status from ProcessState
	p.killGroup()
	// Set a read deadline, because a process outside the killed group could keep the pipe open.
	_ = p.stdout.SetReadDeadline(p.pool.Now().Add(stopGracePeriod))
	close(p.exited)
}

func (p *process) killGroup() { _ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) }

// supervise writes queued notifications until the pool stops the server or the server's output is
// closed. It then terminates the server.
func (p *process) supervise(stopping context.Context) {
	for stopping.Err() == nil {
		select {
		case notice := <-p.notices:
			// It is safe to ignore a write error here, because the next request will run into it
			// too.
			_, _ = p.write(stopping, notice, p.pool.Now().Add(time.Minute))
		case <-stopping.Done():
		}
	}
	_ = p.stdin.Close()
	select {
	case <-p.exited:
	case <-time.After(stopGracePeriod):
		p.killGroup()
	}
}

// readLoop delivers responses to waiting callers until the server's output is closed. It skips
// lines that are not JSON-RPC messages, because some servers log to standard output.
func (p *process) readLoop() {
	defer p.stdout.Close()
	lines := bufio.NewScanner(p.stdout)
	lines.Buffer(nil, maxMessageBytes)
	for lines.Scan() {
		switch m := parseMessage(bytes.Clone(lines.Bytes())); {
		case m.isRequest():
			p.notify(m.formatReply())
		default:
			if waiter := p.takeWaiter(m.responseID()); waiter != nil {
				waiter <- m
			}
		}
	}
	p.readErr = lines.Err()
	close(p.ended)
	p.stop()
}

// notify queues a message for the server. The message is dropped if the server is not reading its
// input.
func (p *process) notify(notice []byte) {
	select {
	case p.notices <- notice:
	default:
	}
}

func (p *process) takeWaiter(id int64) chan *message {
	p.mu.Lock()
	defer p.mu.Unlock()
	waiter := p.waiting[id]
	delete(p.waiting, id)
	return waiter
}

var (
	errDeadline     = errors.New("the deadline passed before the first byte was sent")
	errServerExited = errors.New("the server has exited or closed its output")
)

// write writes one message, and returns the number of bytes that the kernel accepted. If only part
// of the message is written, write stops the server, because the server would be unable to tell
// where the next message begins.
func (p *process) write(ctx context.Context, body []byte, deadline time.Time) (int, error) {
	select {
	case p.writing <- struct{}{}:
		defer func() { <-p.writing }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	if isClosed(p.ended) || isClosed(p.exited) || p.stdin.SetWriteDeadline(deadline) != nil {
		return 0, errServerExited
	}
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { _ = p.stdin.SetWriteDeadline(time.Unix(1, 0)); close(interrupted) })
	defer func() {
		if !stop() {
			// wait for the cancellation callback, so that it cannot interrupt the next writer
			<-interrupted
		}
	}()
	line := append(body, '\n')
	if !p.pool.Now().Before(deadline) { // last deadline check before writing (invariant P2)
		return 0, errDeadline
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	n, err := p.stdin.Write(line)
	if err != nil && n > 0 {
		_ = p.stdin.Close()
		p.stop()
	}
	return n, err
}

// exchange writes a message once and, unless it is a notification, waits for the response.
func (p *process) exchange(ctx context.Context, r request, body []byte, deadline time.Time) Answer {
	id := r.ID
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	response := make(chan *message, 1)
	if id != 0 {
		p.mu.Lock()
		p.waiting[id] = response
		p.mu.Unlock()
		defer p.takeWaiter(id)
	}
	switch n, err := p.write(ctx, body, deadline); {
	case err != nil && n == 0:
		return newNotSentAnswer(err.Error())
	case errors.Is(err, os.ErrDeadlineExceeded):
		return p.newInterruptedAnswer(ctx)
	case err != nil:
		return newLostAnswer(events.ReasonResponseLost, "the server closed its standard input while the request was being written")
	case id == 0:
		return Answer{Sent: Answered}
	}
	select {
	case m := <-response:
		return m.toAnswer()
	case <-p.ended:
	case <-ctx.Done():
	}
	switch {
	case len(response) > 0:
		return (<-response).toAnswer()
	case !isClosed(p.ended):
		if r.isCancelable() {
			p.notify(formatCancellation(id))
		}
		return p.newInterruptedAnswer(ctx)
	case errors.Is(p.readErr, bufio.ErrTooLong):
		return newLostAnswer(events.ReasonAdapterError, fmt.Sprintf("a message from the server exceeds %d MiB", maxMessageBytes>>20))
	}
	return newLostAnswer(events.ReasonResponseLost, "the server exited or closed its output before it responded")
}

// newInterruptedAnswer returns the result of a request that timed out or was canceled before its
// response arrived.
func (p *process) newInterruptedAnswer(ctx context.Context) Answer {
	switch {
	case p.pool.Shutdown != nil && errors.Is(context.Cause(ctx), p.pool.Shutdown):
		return newLostAnswer(events.ReasonShutdown, "the node shut down before the server responded")
	case errors.Is(ctx.Err(), context.Canceled):
		return newLostAnswer(events.ReasonAdapterError, "the request was canceled before the server responded")
	}
	return newLostAnswer(events.ReasonTimeout, "the deadline passed before the server responded")
}

// formatExitReport formats the server's exit status and standard error output so that they can be
// appended to a handshake error. It returns an empty string if the server is still running.
func (p *process) formatExitReport(ctx context.Context) string {
	select {
	case <-p.exited:
		return strings.TrimSuffix(fmt.Sprintf(" (%s): %s", p.cmd.ProcessState, strings.TrimSpace(string(p.stderr))), ": ")
	case <-ctx.Done():
	case <-time.After(stopGracePeriod):
	}
	return ""
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A truncatingBuffer keeps the first maxStderrBytes bytes that are written to it, and discards the
// rest.
type truncatingBuffer []byte

func (h *truncatingBuffer) Write(b []byte) (int, error) {
	*h = append(*h, b[:min(len(b), maxStderrBytes-len(*h))]...)
	return len(b), nil
}
