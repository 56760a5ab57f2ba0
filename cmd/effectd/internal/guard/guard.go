package guard

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
	"github.com/effectd/effectd/events/base/wait"
)

// exitGrace limits each wait at the end of a session: for the server's responses, and for the ledger.
const exitGrace = 3 * time.Second

const idleDelay = 500 * time.Millisecond

// Config describes one session between a client and a server.
type Config struct {
	Name      string // of the server
	Directory string
	URL       string // the scheme and host of a remote server
	Choices
	// Hold is the longest time for which the call of a write stays open. If it is nil, that time is
	// [DefaultHold] or LongHold, and a call waits for approval only if the Approver reaches a person.
	// If it is zero, no call waits for approval.
	Hold *time.Duration

	Server   upstream.Server
	Ledger   Ledger
	Tools    ToolRecord
	Approver Approver
	// CountUnread, if set, returns a lower bound on the bytes of the output that the client has not read.
	CountUnread func() int
	// OnIdle is called shortly after each burst of messages, whose memory it can release.
	OnIdle func()
	// Warn writes a line to the client's log of the server.
	Warn func(format string, args ...any)
}

// These are the causes for which a write is given up.
var (
	errCanceled     = errors.New("the client canceled the call")
	errRootsChanged = errors.New("the client's roots changed")
	errClientGone   = errors.New("the client's session ended")
	errServerGone   = errors.New("the server ended")
)

type guard struct {
	Config
	session    string
	ctx        context.Context // done when no further write may be sent
	serverGone chan struct{}
	work       sync.WaitGroup // the goroutines of writes

	toServer, toClient queue
	// undecided has the calls that wait for a list of the server's tools, and the calls behind them.
	undecided queue
	out       io.Writer
	idle      *time.Timer
	outMu     sync.Mutex
	written   int64             // bytes, under outMu
	delivered []deliveredResult // oldest first; only the jobs of toClient use it

	recordMu sync.Mutex // orders the calls of the ToolRecord; it is taken before mu

	mu        sync.Mutex
	forwarded map[idKey]forwardedRequest // the client's requests that the server has to answer
	calls     map[idKey]*call            // the client's requests that the guard has to answer
	own       map[idKey]chan response    // the guard's requests
	lastID    int
	catalog   catalog
	roots     roots
	writes    map[string]*write      // by step, until the agent has the last reply
	sent      map[string]sentStep    // by step: what this session has sent, and the outcome that it saw
	line      []*write               // the writes with an open call, in the order of the calls
	running   *write                 // has the turn
	accepted  map[sameCall]time.Time // when the server answered a call with a task
	prepared  <-chan struct{}        // of the newest write

	client      clientInfo
	answered    map[idKey]*answeredCall
	results     []recentResult // oldest first
	resultBytes int
}

// Run relays messages until the client's input ends, the server ends or ctx is done, and closes the
// server. It returns the server's error if the server ended first. A read of in may still be blocked
// when Run returns.
func Run(ctx context.Context, c Config, in io.Reader, out io.Writer) (err error) {
	sending, stopSending := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stopSending(nil)
	g := &guard{Config: c, session: rand.Text(), ctx: sending, out: out, serverGone: make(chan struct{}),
		forwarded: map[idKey]forwardedRequest{}, calls: map[idKey]*call{}, own: map[idKey]chan response{}, writes: map[string]*write{},
		answered: map[idKey]*answeredCall{},
		sent:     map[string]sentStep{}, accepted: map[sameCall]time.Time{}, catalog: newCatalog(), roots: roots{requests: map[idKey]bool{}}}
	g.idle = time.AfterFunc(idleDelay, c.OnIdle)
	defer g.idle.Stop()
	var serverErr error
	go func() {
		defer close(g.serverGone)
		serverErr = g.readServer()
	}()
	cause := errClientGone
	select {
	case <-inBackground(func() { g.readClient(in) }):
	case <-ctx.Done():
	case <-g.serverGone:
		cause, err = errServerGone, serverErr
	}
	g.locked(func() { stopSending(cause) })
	if err == nil {
		g.toClient.add(g.markUnread)
		waitUntil(ctx, g.isServerIdle)
	}
	closeErr := g.Server.Close()
	select {
	case <-inBackground(func() { <-g.serverGone; g.work.Wait() }):
	case <-time.After(exitGrace):
	}
	waitUntil(context.Background(), g.toClient.isEmpty)
	if errors.Is(err, io.EOF) {
		return closeErr
	}
	return errors.Join(err, closeErr)
}

func (g *guard) readClient(in io.Reader) {
	for lines := bufio.NewReaderSize(in, 64<<10); ; {
		line, err := lines.ReadBytes('\n')
		if len(bytes.TrimSpace(line)) > 0 {
			g.handleClientLine(bytes.TrimRight(line, "\r\n"))
		}
		if err != nil {
			return
		}
	}
}

func (g *guard) readServer() error {
	for {
		m, err := g.Server.Receive()
		if err != nil {
			return err
		}
		if m.Failure != nil {
			g.handleFailure(m.Failure)
		} else if line, passes := g.handleServerLine(m.Text); passes {
			g.recordTools()
			_, _ = g.writeToClient(line) // a slow client slows the server, as it would without a guard
		}
	}
}

// isServerIdle reports whether the server has received every message, and owes no response.
func (g *guard) isServerIdle() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range g.forwarded {
		if r.method != "subscriptions/listen" {
			return false
		}
	}
	return len(g.own) == 0 && g.undecided.isEmpty() && g.toServer.isEmpty()
}

// sendToServer does not block, so the guard notices the client's exit even if the server hangs.
// Messages keep the order of the calls, which are made under g.mu (invariant G5).
func (g *guard) sendToServer(line []byte) {
	g.toServer.add(func() { _ = g.Server.Send(line) }) // Receive reports the end of the server
}

// sendToClient ignores a failure, because the end of the input reports the end of the client.
func (g *guard) sendToClient(line []byte) { g.toClient.add(func() { _, _ = g.writeToClient(line) }) }

// writeToClient returns the offset of the line's end in the output.
func (g *guard) writeToClient(line []byte) (end int64, err error) {
	g.outMu.Lock()
	defer g.outMu.Unlock()
	n, err := g.out.Write(append(line, '\n'))
	g.written += int64(n)
	g.idle.Reset(idleDelay)
	return g.written, err
}

func (g *guard) locked(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

func inBackground(f func()) (done chan struct{}) {
	done = make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return done
}

// waitUntil polls a condition for at most exitGrace.
func waitUntil(ctx context.Context, isDone func() bool) {
	ctx, cancel := context.WithTimeout(ctx, exitGrace)
	defer cancel()
	for !isDone() && wait.For(ctx, 5*time.Millisecond) {
	}
}
