package eventlog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Memory is an in-memory log for tests.
type Memory struct {
	// Before, if set, is called before an entry is stored. If the hook fails, Append returns the
	// hook's error and stores nothing. The hook may append a competing entry.
	Before func(events.Stored) error
	// After, if set, is called after an entry has been stored. If the hook returns an error, Append
	// returns that error, which lets tests simulate a lost acknowledgement.
	After func(events.Stored) error

	opener  *entryDecoder
	created time.Time

	mu     sync.Mutex
	grown  *sync.Cond
	bodies [][]byte // bodies[i] is entry i+1, or nil if that entry is missing
}

var _ Log = (*Memory)(nil)

// NewMemory returns an empty log. If the ledger ID is empty, it is taken from the first entry.
func NewMemory(ledger events.LedgerID, created time.Time) *Memory {
	m := &Memory{opener: newEntryDecoder(ledger), created: created.UTC()}
	m.grown = sync.NewCond(&m.mu)
	return m
}

// Append implements [Log].
func (m *Memory) Append(ctx context.Context, e events.Stored) error {
	if e.Seq == 0 || len(e.Events) == 0 || len(e.Body) == 0 {
		return fmt.Errorf("append: %w: the entry has not been sealed", ErrUnavailable)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("append %d: %w: %w", e.Seq, ErrUnavailable, err)
	}
	if m.Before != nil {
		if err := m.Before(e); err != nil {
			return err
		}
	}
	if err := m.store(e); err != nil {
		return fmt.Errorf("append %d: %w", e.Seq, err)
	}
	if m.After != nil {
		return m.After(e)
	}
	return nil
}

func (m *Memory) store(e events.Stored) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := uint64(len(m.bodies))
	switch {
	case e.Seq <= last && bytes.Equal(m.bodies[e.Seq-1], e.Body):
		return nil
	case e.Seq <= last && m.bodies[e.Seq-1] != nil:
		return ErrConflict
	case e.Seq <= last:
		return distrustf(e.Seq, "the stream reports that the entry exists, but does not return it")
	case e.Seq > last+1, last > 0 && m.bodies[last-1] == nil:
		return distrustf(e.Seq-1, "missing")
	case last > 0 && events.DigestBytes(m.bodies[last-1]) != e.Prev:
		return distrustf(e.Seq-1, "the entry differs from the one previously stored at this sequence number")
	}
	m.opener.cache.put(e)
	m.bodies = append(m.bodies, e.Body)
	m.grown.Broadcast()
	return nil
}

// Put appends arbitrary bytes, to simulate a write by another program.
func (m *Memory) Put(body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bodies = append(m.bodies, body)
	m.grown.Broadcast()
}

// Damage replaces an entry's bytes. A nil body removes the entry.
func (m *Memory) Damage(seq uint64, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bodies[seq-1] = body
}

// Truncate removes all entries after the given sequence number.
func (m *Memory) Truncate(last uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bodies = slices.Clone(m.bodies[:last])
}

// Read implements [Log].
func (m *Memory) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	from = max(from, 1)
	if limit <= 0 {
		limit = maxFetchMessages
	}
	msgs, last := m.fetchBatch(from, limit)
	out, gap, err := m.opener.decodeChain(from, msgs, false)
	if next := from + uint64(len(out)); gap == 0 && next <= last {
		gap = next // the last entry in the requested range is missing
	}
	if err == nil && gap != 0 {
		err = distrustf(gap, "missing")
	}
	return out, err
}

// fetchBatch returns a batch of messages, starting with the one just before sequence number `from`.
// It silently skips missing messages, as a real server does.
func (m *Memory) fetchBatch(from uint64, limit int) (msgs []message, last uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last = min(uint64(len(m.bodies)), from+uint64(limit)-1)
	for seq := max(from, 2) - 1; seq <= last; seq++ {
		if body := m.bodies[seq-1]; body != nil {
			msgs = append(msgs, message{seq, body})
		}
	}
	return msgs, last
}

// Last implements [Log].
func (m *Memory) Last(context.Context) (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return uint64(len(m.bodies)), nil
}

// Status implements [Log].
func (m *Memory) Status(context.Context) (Status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := Status{Stream: wire.LogStream, Created: m.created, Replicas: 1, Quorum: true, LastSeq: uint64(len(m.bodies))}
	for i, body := range m.bodies {
		if body == nil {
			s.Deleted++
			continue
		}
		if s.FirstSeq == 0 {
			s.FirstSeq = uint64(i) + 1
		}
		s.Messages++
		s.Bytes += uint64(len(body))
	}
	return s, nil
}

// Tail implements [Log].
func (m *Memory) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	next := max(from, 1)
	for {
		if err := m.await(ctx, next); err != nil {
			return err
		}
		entries, err := m.Read(ctx, next, 0)
		for _, e := range entries {
			if prev != "" {
				if err := checkLink(prev, e); err != nil {
					return err
				}
			}
			if err := fn(e); err != nil {
				return err
			}
			next, prev = e.Seq+1, e.SHA256
		}
		if err != nil {
			return err
		}
	}
}

// await blocks until the log reaches the given sequence number.
func (m *Memory) await(ctx context.Context, seq uint64) error {
	defer context.AfterFunc(ctx, m.wake)()
	m.mu.Lock()
	defer m.mu.Unlock()
	for uint64(len(m.bodies)) < seq && ctx.Err() == nil {
		m.grown.Wait()
	}
	return ctx.Err()
}

func (m *Memory) wake() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.grown.Broadcast()
}
