package bench

import (
	"context"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events"
)

// A command is a group of events that must be written in the same entry.
type command struct {
	events  []events.Event
	encoded [][]byte
	bytes   int
	entry   events.Stored // the entry that contains the events, once written
	// done receives the entry once it is durable, or the zero value on failure.
	done chan events.Stored
}

// newCommand returns a command that writes copies of the template events for the given effect.
func newCommand(effect events.EffectID, like []events.Event) *command {
	c := &command{done: make(chan events.Stored, 1)}
	for _, ev := range like {
		ev.EffectID, ev.ID, ev.Time = effect, events.EventID(ulid.Make().String()), events.InstantOf(time.Now())
		encoded := events.CanonicalOf(&ev)
		c.events, c.encoded, c.bytes = append(c.events, ev), append(c.encoded, encoded), c.bytes+len(encoded)
	}
	return c
}

// commandQueue buffers commands until the writer is free.
type commandQueue struct {
	ready chan struct{} // signaled when commands are pending

	mu      sync.Mutex
	pending []*command
	failed  bool
}

// enqueueAndWait enqueues c and waits until it is durable. It returns false if the pipeline has
// failed.
func (q *commandQueue) enqueueAndWait(c *command) bool {
	q.mu.Lock()
	if q.failed {
		q.mu.Unlock()
		return false
	}
	q.pending = append(q.pending, c)
	q.mu.Unlock()
	select {
	case q.ready <- struct{}{}:
	default:
	}
	c.entry = <-c.done
	return c.entry.Seq > 0
}

// Size limits for one entry. They match the real ledger's limits.
const (
	maxEvents = 256
	maxBytes  = 512 << 10
)

// nextBatch dequeues as many commands as fit in one entry.
func (q *commandQueue) nextBatch() []*command {
	q.mu.Lock()
	defer q.mu.Unlock()
	count, bytes, n := 0, 0, 0
	for _, c := range q.pending {
		count, bytes = count+len(c.events), bytes+c.bytes
		if n > 0 && (count > maxEvents || bytes > maxBytes) {
			break
		}
		n++
	}
	batch := q.pending[:n:n]
	q.pending = q.pending[n:]
	if len(q.pending) == 0 {
		q.pending = nil
	}
	return batch
}

// fail rejects all pending and future commands.
func (q *commandQueue) fail() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failed = true
	for _, c := range q.pending {
		c.done <- events.Stored{}
	}
	q.pending = nil
}

// runWriter appends the queued commands to the log, one entry at a time, until ctx is canceled or
// an append fails.
func (b *barePipeline) runWriter(ctx context.Context) {
	defer b.queue.fail()
	for {
		select {
		case <-b.queue.ready:
		case <-ctx.Done():
			return
		}
		for batch := b.queue.nextBatch(); len(batch) > 0; batch = b.queue.nextBatch() {
			entry := b.buildEntry(batch)
			err := b.log.Append(ctx, entry)
			if err != nil {
				b.fail(err)
				entry = events.Stored{}
			}
			b.last = entry
			for _, c := range batch {
				c.done <- entry
			}
			if err != nil {
				return
			}
		}
	}
}

// buildEntry builds the next log entry from a batch of commands.
func (b *barePipeline) buildEntry(batch []*command) events.Stored {
	e := events.Entry{V: events.Format, LedgerID: bareLedgerID, Seq: b.last.Seq + 1, Prev: b.last.SHA256, Time: events.InstantOf(time.Now()), Writer: "bare"}
	var encoded [][]byte
	for _, c := range batch {
		e.Events, encoded = append(e.Events, c.events...), append(encoded, c.encoded...)
	}
	return events.SealEncoded(e, encoded)
}
