package natscall

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
)

const (
	// lateWindow is how long after its deadline a call's reply is still received.
	lateWindow = time.Hour
	// maxOverlap is how long before the deadline the listener subscribes. Executors often reply just as
	// the deadline passes, and a cluster needs time to spread a subscription.
	maxOverlap = 2 * time.Second
	// maxLateBytes limits the total size of the requests whose replies are awaited, because their
	// callers retain them. Each counts as at least minLateBytes.
	maxLateBytes = 8 << 20
	minLateBytes = 4 << 10
)

// A Listener receives the replies that arrive after a call has dropped its own connection (invariant
// N9). The zero value is ready for use. All its calls must have the same [Options.Connect].
type Listener struct {
	mu    sync.Mutex
	waits []*Late // oldest first
	bytes int
	conn  *sharedConn // nil while there are no waits
}

// A Late is the wait for one call's late reply.
type Late struct {
	listener *Listener
	inbox    string
	effect   events.EffectID
	bytes    int
	opts     Options
	messages chan *nats.Msg
	start    *time.Timer
	ctx      context.Context // done when the wait has ended
	cancel   context.CancelFunc
}

// watch arranges to listen to the inbox from shortly before the deadline, so that a prompt reply costs
// no I/O. It returns nil if l is nil.
func (l *Listener) watch(inbox string, call Call, opts Options) *Late {
	if l == nil {
		return nil
	}
	w := &Late{listener: l, inbox: inbox, effect: call.EffectID, bytes: max(len(call.Body), minLateBytes), opts: opts,
		messages: make(chan *nats.Msg, 4)}
	w.ctx, w.cancel = context.WithDeadline(context.Background(), opts.Deadline.Add(lateWindow))
	left := opts.Deadline.Sub(opts.Now())
	w.start = time.AfterFunc(left-min(left/2, maxOverlap), w.listen)
	return w
}

// attachTo adds the wait to the call's answer if the executor may still reply, and otherwise ends it.
func (w *Late) attachTo(a Answer) Answer {
	mayReply := a.Reason == events.ReasonTimeout || a.Reason == events.ReasonResponseLost
	if w == nil || !mayReply {
		w.Close()
		return a
	}
	if w.start.Stop() {
		go w.listen()
	}
	a.Late = w
	return a
}

// listen subscribes to the inbox until the wait ends.
func (w *Late) listen() {
	conn := w.listener.add(w)
	sub, err := conn.subscribe(w)
	if err != nil {
		w.cancel()
	}
	context.AfterFunc(w.ctx, func() {
		if err == nil {
			_ = sub.Unsubscribe() // the connection may be closed
		}
		w.listener.remove(w)
	})
}

// Await returns the executor's reply, and ends the wait. It returns false if ctx is done first, or if
// the listener has given up.
func (w *Late) Await(ctx context.Context) (Answer, bool) {
	defer w.Close()
	for {
		select {
		case m := <-w.messages:
			if a, ok := readReply(m, w.effect, w.opts.MaxBody); ok {
				return a, true
			}
		case <-w.ctx.Done():
			return Answer{}, false
		case <-ctx.Done():
			return Answer{}, false
		}
	}
}

// Close ends the wait. w may be nil.
func (w *Late) Close() {
	if w != nil {
		w.start.Stop()
		w.cancel()
	}
}

// add makes room for w by ending the oldest waits, whose executors are the most likely to be dead.
func (l *Listener) add(w *Late) *sharedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.waits) > 0 && l.bytes+w.bytes > maxLateBytes {
		l.waits[0].cancel()
		l.forget(0)
	}
	l.waits = append(l.waits, w)
	l.bytes += w.bytes
	if l.conn == nil {
		l.conn = &sharedConn{}
	}
	return l.conn
}

// remove also closes the connection after the last wait.
func (l *Listener) remove(w *Late) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.waits, w); i >= 0 {
		l.forget(i)
	}
	if len(l.waits) == 0 && l.conn != nil {
		go l.conn.close()
		l.conn = nil
	}
}

func (l *Listener) forget(i int) {
	l.bytes -= l.waits[i].bytes
	l.waits = slices.Delete(l.waits, i, i+1)
}

// A sharedConn is a listener's connection. It never publishes, so it may reconnect.
type sharedConn struct {
	mu sync.Mutex
	nc *nats.Conn
}

func (c *sharedConn) subscribe(w *Late) (*nats.Subscription, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := w.ctx.Err(); err != nil { // c may have been closed
		return nil, err
	}
	if c.nc == nil || c.nc.IsClosed() {
		nc, err := w.opts.Connect(w.ctx, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.DisconnectErrHandler(nil),
			nats.ReconnectHandler(nil), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err != nil {
			return nil, err
		}
		c.nc = nc
	}
	return c.nc.ChanSubscribe(w.inbox, w.messages)
}

func (c *sharedConn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nc != nil {
		c.nc.Close()
	}
}
