package ledger

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// pendingCommand is a command that is waiting for its decision.
type pendingCommand struct {
	who     events.Actor
	command aggregate.Command
	reply   chan Outcome // buffered, so the writer never blocks on a caller
	state   pendingState // guarded by the queue's mutex
	// slow is set if deciding the command took longer than maxDecideTime. Only the writer goroutine
	// accesses this field.
	slow bool
}

type pendingState int

const (
	commandWaiting   pendingState = iota
	commandTaken                  // part of an entry that was, or is about to be, sent to the log
	commandAbandoned              // the caller stopped waiting, so the command will never be sent
)

// A queue contains the commands that are waiting for the writer, and serves the principals in
// round-robin order. Internal commands are served first. They cannot starve the principals, because
// an internal command only continues or finishes work that has already been admitted.
type queue struct {
	mu          sync.Mutex
	ready       chan struct{} // contains a token while the queue is not empty
	system      []*pendingCommand
	byPrincipal map[events.Actor][]*pendingCommand
	turns       []events.Actor // principals with waiting commands, in the order they will be served
	closed      bool
}

func newQueue() *queue {
	return &queue{ready: make(chan struct{}, 1), byPrincipal: map[events.Actor][]*pendingCommand{}}
}

// put adds a command. It returns false if the queue is closed.
func (q *queue) put(p *pendingCommand) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	if p.who == events.SystemActor {
		q.system = append(q.system, p)
	} else {
		if len(q.byPrincipal[p.who]) == 0 {
			q.turns = append(q.turns, p.who)
		}
		q.byPrincipal[p.who] = append(q.byPrincipal[p.who], p)
	}
	q.signal()
	return true
}

func (q *queue) signal() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// next removes and returns the next command, or nil if the queue is empty.
func (q *queue) next() *pendingCommand {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if p := q.pop(); p == nil || p.state != commandAbandoned {
			return p
		}
	}
}

// markBatchTaken marks a batch of commands as sent to the log. If any caller has stopped waiting,
// markBatchTaken leaves all commands unmarked and returns false.
func (q *queue) markBatchTaken(batch []*pendingCommand) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range batch {
		if p.state == commandAbandoned {
			return false
		}
	}
	for _, p := range batch {
		p.state = commandTaken
	}
	return true
}

// isAbandoned reports whether a command's caller has stopped waiting.
func (q *queue) isAbandoned(p *pendingCommand) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return p.state == commandAbandoned
}

func (q *queue) pop() *pendingCommand {
	if len(q.system) > 0 {
		p := q.system[0]
		q.system = q.system[1:]
		return p
	}
	if len(q.turns) == 0 {
		return nil
	}
	who := q.turns[0]
	line := q.byPrincipal[who]
	q.turns = q.turns[1:]
	if len(line) == 1 {
		delete(q.byPrincipal, who)
	} else {
		q.byPrincipal[who] = line[1:]
		q.turns = append(q.turns, who)
	}
	return line[0]
}

// abandon records that a command's caller has stopped waiting, so that the command is never
// written. It returns false if it is too late, because the command has already been sent to the
// log.
func (q *queue) abandon(p *pendingCommand) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.state == commandWaiting {
		p.state = commandAbandoned
	}
	return p.state == commandAbandoned
}

// wait blocks until a command is queued or ctx is canceled.
func (q *queue) wait(ctx context.Context) error {
	select {
	case <-q.ready:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// close makes the queue reject new commands, and returns the commands that are still queued.
func (q *queue) close() []*pendingCommand {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	var left []*pendingCommand
	for p := q.next(); p != nil; p = q.next() {
		left = append(left, p)
	}
	return left
}
