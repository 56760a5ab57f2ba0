// Package queuediff reads what has changed in the request queue since a backup copied it. That costs one call
// for each new request, and one for each producer.
package queuediff

import (
	"context"
	"encoding/json/v2"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A Cursor describes the requests in a copy of the queue. The zero value stands for no copy.
type Cursor struct {
	IsEncrypted bool // describes the copy, and is left to the caller

	created   time.Time // of the stream
	last      uint64
	bySubject map[string][]request // oldest first
	count     int
	bytes     int
}

type request struct {
	seq       uint64
	bytes     int
	operation events.OperationName
}

// A Change leads from a copy of the queue to its current state.
type Change struct {
	IsWhole bool // Added replaces the copy
	Added   []archive.Message
	Removed []uint64
	// RemovedOperations has the operations that the removed requests name, which may be invalid.
	RemovedOperations map[events.OperationName]bool
	// RemovedBytes and QueuedBytes are the sizes of the removed requests, and of all remaining ones.
	RemovedBytes, QueuedBytes int
	Next                      Cursor
}

// IsEmpty reports whether the copy is current.
func (c Change) IsEmpty() bool { return !c.IsWhole && len(c.Added)+len(c.Removed) == 0 }

// Read returns the change since a cursor. The caller continues either from that cursor or from the next one.
// Only a request that has left the queue is reported as removed. While the queue is changing, a request that
// has left ahead of an older one may be reported by a later call.
func Read(ctx context.Context, js jetstream.JetStream, since Cursor) (Change, error) {
	stream, err := js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return Change{}, err
	}
	created, state := stream.CachedInfo().Created, stream.CachedInfo().State
	c := Change{Next: since, QueuedBytes: since.bytes, RemovedOperations: map[events.OperationName]bool{}}
	switch hasNoNew := state.LastSeq == since.last; {
	case !created.Equal(since.created), state.LastSeq < since.last, hasNoNew && int(state.Msgs) > since.count: // replaced or rolled back
		c.IsWhole, c.Next = true, Cursor{created: created, bySubject: map[string][]request{}}
	case hasNoNew && int(state.Msgs) == since.count:
		return c, nil
	}
	c.Next.bySubject = maps.Clone(c.Next.bySubject)
	if c.Added, err = intake.ReadQueue(ctx, js, c.Next.last+1); err != nil {
		return Change{}, err
	}
	remaining := int(state.Msgs)
	for _, m := range c.Added {
		if m.Seq <= state.LastSeq {
			remaining--
		}
	}
	if err := c.findRemoved(ctx, js, stream, remaining); err != nil {
		return Change{}, err
	}
	if len(c.Removed) > 0 { // a request is also absent from a stream that a repair has just created
		if info, err := stream.Info(ctx); err != nil || !info.Created.Equal(created) {
			return Change{}, errors.Join(errors.New("the stream may have been replaced while it was read"), err)
		}
	}
	for _, m := range c.Added {
		c.Next.add(m)
	}
	c.Next.last, c.QueuedBytes = max(c.Next.last, state.LastSeq), c.Next.bytes
	return c, nil
}

func (c *Cursor) add(m archive.Message) {
	var body struct {
		Operation events.OperationName `json:"operation"`
	}
	if json.Unmarshal(m.Data, &body) != nil || wire.CheckID("operation", body.Operation) != nil {
		body.Operation = ""
	}
	r := request{m.Seq, len(m.Subject) + len(m.Data), body.Operation}
	c.bySubject[m.Subject] = append(c.bySubject[m.Subject], r)
	c.last, c.count, c.bytes = m.Seq, c.count+1, c.bytes+r.bytes
}

// maxDeletedListed limits the length of the list of deleted messages that the server is asked for.
const maxDeletedListed = 20_000

// findRemoved finds the known requests that have left the queue, given that at most `remaining` have not.
// Requests leave nearly in order, so the first round normally finds all.
func (c *Change) findRemoved(ctx context.Context, js jetstream.JetStream, stream jetstream.Stream, remaining int) error {
	for depth := 0; depth < c.Next.count; depth++ {
		for subject, known := range c.Next.bySubject {
			if depth >= len(known) {
				continue
			}
			next, err := beside.AtLeader(ctx, js, wire.RequestStream, beside.Request{Seq: known[depth].seq, NextFor: subject})
			if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
				return err
			}
			end := depth
			for end < len(known) && (next == nil || known[end].seq < next.Sequence) {
				end++
			}
			c.remove(subject, depth, end)
		}
		if c.Next.count <= remaining {
			break
		}
		// The list is long if one old request holds the start of the stream while very many pass it.
		if stream.CachedInfo().State.NumDeleted <= maxDeletedListed {
			return c.removeListed(ctx, stream)
		}
	}
	return nil
}

func (c *Change) removeListed(ctx context.Context, stream jetstream.Stream) error {
	info, err := stream.Info(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return err
	}
	slices.Sort(info.State.Deleted)
	for subject, known := range c.Next.bySubject {
		for i, r := range slices.Backward(known) {
			if _, isDeleted := slices.BinarySearch(info.State.Deleted, r.seq); isDeleted {
				c.remove(subject, i, i+1)
			}
		}
	}
	return nil
}

// remove removes a range of a subject's requests, without affecting the previous cursor.
func (c *Change) remove(subject string, begin, end int) {
	known := c.Next.bySubject[subject]
	for _, r := range known[begin:end] {
		c.Removed, c.RemovedBytes, c.RemovedOperations[r.operation] = append(c.Removed, r.seq), c.RemovedBytes+r.bytes, true
		c.Next.count, c.Next.bytes = c.Next.count-1, c.Next.bytes-r.bytes
	}
	switch {
	case end-begin == len(known):
		delete(c.Next.bySubject, subject)
	case begin == 0:
		c.Next.bySubject[subject] = known[end:]
	case begin < end:
		c.Next.bySubject[subject] = slices.Concat(known[:begin], known[end:])
	}
}
