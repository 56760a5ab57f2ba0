package leadership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// network is an in-memory stand-in for a NATS server, with a message bus and a log. It runs in a
// synctest bubble.
type network struct {
	log *eventlog.Memory

	mu            sync.Mutex
	changed       chan struct{} // closed when a fault begins or ends
	logDown       bool          // the log has lost its quorum, but messages still flow
	subscriptions map[string][]*subscription
	inboxes       map[string]func(*nats.Msg)
	requests      int
	lostReplies   map[string]bool // the inboxes whose reply was dropped in a brief partition
}

// errReplyLost is the timeout of a request whose reply was dropped in a brief partition.
var errReplyLost = fmt.Errorf("the reply was lost: %w", context.DeadlineExceeded)

// update applies a change to the active faults, and wakes every goroutine that is blocked by a
// fault.
func (n *network) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// await blocks until the `ready` callback returns true. The callback is called with the lock held.
func (n *network) await(ctx context.Context, ready func() bool) error {
	for {
		n.mu.Lock()
		ok, changed := ready(), n.changed
		n.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A link is one process's connection to the network. It implements [Peers], [Log] and [Clock].
//
// Goroutines cannot be suspended, so a pause is simulated by blocking the process whenever it uses
// the link. The process's timers keep running during the pause, as they would after a real SIGSTOP.
type link struct {
	net     *network
	latency time.Duration // one-way latency

	// These fields are guarded by net.mu. The server does not notice a pause or a partition, so the
	// affected process's subscriptions remain active.
	paused, partitioned, closed bool
	// isPartitionBrief means that the partition ends before other nodes must consider the process gone.
	isPartitionBrief bool
	// dropsAppends loses every append while reads and messages still flow. dropsCommands loses only
	// the appends that are not takeovers, and rejectsAppends fails them at once.
	dropsAppends, dropsCommands, rejectsAppends bool
}

// waitWhilePaused blocks while the process is paused.
func (l *link) waitWhilePaused() {
	// cannot fail, because the context is never canceled
	_ = l.net.await(context.Background(), func() bool { return !l.paused })
}

func (l *link) Now() time.Time { return time.Now() }

func (l *link) Sleep(ctx context.Context, d time.Duration) bool {
	defer l.waitWhilePaused()
	return wait.For(ctx, d)
}

// subscription delivers messages in order.
type subscription struct {
	link    *link
	handle  func(*nats.Msg)
	pending chan func()
}

func (l *link) Subscribe(subject string, handle func(*nats.Msg)) (func(), error) {
	l.waitWhilePaused()
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.closed {
		return nil, nats.ErrConnectionClosed
	}
	s := &subscription{link: l, handle: handle, pending: make(chan func(), 1024)}
	l.net.subscriptions[subject] = append(l.net.subscriptions[subject], s)
	go func() {
		for deliver := range s.pending {
			deliver()
		}
	}()
	return func() {
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		l.net.unsubscribe(func(other *subscription) bool { return other == s })
	}, nil
}

func (n *network) unsubscribe(matches func(*subscription) bool) {
	for subject, all := range n.subscriptions {
		n.subscriptions[subject] = slices.DeleteFunc(all, func(s *subscription) bool {
			if matches(s) {
				close(s.pending)
			}
			return matches(s)
		})
	}
}

// close drops the connection, as the kernel does when a process exits.
func (l *link) close() {
	l.net.update(func() {
		l.closed, l.paused = true, false
		l.net.unsubscribe(func(s *subscription) bool { return s.link == l })
	})
}

// flush blocks until this process has handled all messages that were sent to it on subject.
func (l *link) flush(subject string) {
	var handled sync.WaitGroup
	l.net.mu.Lock()
	for _, s := range l.net.subscriptions[subject] {
		if s.link == l {
			handled.Add(1)
			s.pending <- handled.Done
		}
	}
	l.net.mu.Unlock()
	handled.Wait()
}

func (l *link) PublishMsg(msg *nats.Msg) error {
	l.waitWhilePaused()
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	switch {
	case l.closed:
		return nats.ErrConnectionClosed
	case l.partitioned:
		if l.isPartitionBrief && l.net.inboxes[msg.Subject] != nil {
			l.net.lostReplies[msg.Subject] = true
		}
		return nil
	case l.net.inboxes[msg.Subject] != nil:
		deliver := l.net.inboxes[msg.Subject]
		time.AfterFunc(l.latency, func() { deliver(msg) })
	case msg.Reply != "" && len(l.net.subscriptions[msg.Subject]) == 0:
		return nats.ErrNoResponders
	}
	for _, s := range l.net.subscriptions[msg.Subject] {
		if arrival := time.Now().Add(l.latency + s.link.latency); !s.link.partitioned {
			s.pending <- func() {
				time.Sleep(time.Until(arrival))
				s.link.waitWhilePaused()
				s.handle(msg)
			}
		}
	}
	return nil
}

func (l *link) RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	replies := make(chan *nats.Msg, 1)
	l.net.mu.Lock()
	l.net.requests++
	inbox := fmt.Sprint(wire.InboxPrefix, l.net.requests)
	l.net.inboxes[inbox] = func(reply *nats.Msg) {
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		if !l.partitioned && len(replies) == 0 { // the first reply wins
			replies <- reply
		}
	}
	l.net.mu.Unlock()
	err := l.PublishMsg(&nats.Msg{Subject: subject, Reply: inbox, Data: body})
	var reply *nats.Msg
	if err == nil {
		select {
		case reply = <-replies:
		case <-ctx.Done():
		}
	}
	time.Sleep(l.latency)
	l.waitWhilePaused()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && l.net.hasLostReply(inbox) {
		return nil, errReplyLost
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	return reply, nil
}

func (n *network) hasLostReply(inbox string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lostReplies[inbox]
}

// simulateNetworkHop simulates the network delay in one direction between the process and the log.
// It blocks until the log is reachable.
func (l *link) simulateNetworkHop(ctx context.Context) error {
	time.Sleep(l.latency)
	closed := false
	err := l.net.await(ctx, func() bool {
		closed = l.closed
		return closed || !l.paused && !l.partitioned && !l.net.logDown
	})
	l.waitWhilePaused()
	if closed {
		return eventlog.ErrClosed
	}
	return err
}

func (l *link) Append(ctx context.Context, entry events.Stored) error {
	if err := l.simulateNetworkHop(ctx); err != nil {
		return fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err)
	}
	_, isTakeOver := entry.Events[0].Data.(events.LedgerOpened)
	isRejected := false
	err := l.net.await(ctx, func() bool { // The real log retries until ctx is canceled.
		isRejected = l.rejectsAppends || l.closed && (l.dropsAppends || l.dropsCommands)
		return isRejected || !l.dropsAppends && (!l.dropsCommands || isTakeOver)
	})
	if err != nil || isRejected {
		return eventlog.ErrUnavailable
	}
	err = l.net.log.Append(ctx, entry)
	if l.simulateNetworkHop(ctx) != nil {
		return errors.New("the acknowledgement was lost")
	}
	return err
}

func (l *link) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	if err := l.simulateNetworkHop(ctx); err != nil {
		return nil, err
	}
	entries, err := l.net.log.Read(ctx, from, limit)
	return entries, cmp.Or(l.simulateNetworkHop(ctx), err)
}

func (l *link) Last(ctx context.Context) (uint64, error) {
	if err := l.simulateNetworkHop(ctx); err != nil {
		return 0, err
	}
	last, err := l.net.log.Last(ctx)
	return last, cmp.Or(l.simulateNetworkHop(ctx), err)
}

func (l *link) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	return l.net.log.Tail(ctx, from, prev, func(entry events.Stored) error {
		if err := l.simulateNetworkHop(ctx); err != nil {
			return err
		}
		return fn(entry)
	})
}
