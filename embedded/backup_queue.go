package embedded

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A queueCopy remembers the requests that the backup has read, so that each is read only once.
type queueCopy struct {
	mu       sync.Mutex
	requests []archive.Message // in the order of the stream

	failure atomic.Pointer[error] // why the backup has kept its previous copy
}

// report records whether the queue could be read. A missing stream is reported by [Node.checkQueue].
func (q *queueCopy) report(err error) {
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		q.failure.Store(nil)
	} else {
		q.failure.Store(&err)
	}
}

func (q *queueCopy) problems() []monitor.Problem {
	err := q.failure.Load()
	if err == nil {
		return nil
	}
	return []monitor.Problem{{Check: "backup_queue", Warning: true, Message: "the backup keeps its previous copy of the request queue until the stream " +
		wire.RequestStream + " can be read again, which does not hold up the backup of the log: " + (*err).Error()}}
}

// read returns the requests in the queue.
func (q *queueCopy) read(ctx context.Context, js jetstream.JetStream) ([]archive.Message, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all, err := q.stillQueued(ctx, js)
	if q.requests = nil; err != nil {
		return nil, err
	}
	from := uint64(1)
	if len(all) > 0 {
		from = all[len(all)-1].Seq + 1
	}
	fresh, err := site.ReadStreamMessages(ctx, js, wire.RequestStream, from)
	if err != nil {
		return nil, err
	}
	all = append(all, fresh...)
	size := 0
	for _, m := range all {
		size += len(m.Data)
	}
	if size <= site.MaxBatchBytes { // a larger queue is read again, rather than kept in memory
		q.requests = slices.Clone(all)
	}
	return all, nil
}

// stillQueued returns the remembered requests that have not been removed. It returns none if it cannot
// tell which those are.
func (q *queueCopy) stillQueued(ctx context.Context, js jetstream.JetStream) ([]archive.Message, error) {
	if len(q.requests) == 0 {
		return nil, nil
	}
	stream, err := js.Stream(ctx, wire.RequestStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	// The list of deleted messages is cheaper than reading the requests, unless one old request holds
	// the start of the stream while very many pass it.
	if stream.CachedInfo().State.NumDeleted > maxDeletedListed {
		return nil, nil
	}
	info, err := stream.Info(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return nil, err
	}
	slices.Sort(info.State.Deleted)
	kept := slices.DeleteFunc(q.requests, func(m archive.Message) bool {
		_, isDeleted := slices.BinarySearch(info.State.Deleted, m.Seq)
		return isDeleted || m.Seq < info.State.FirstSeq
	})
	if len(kept) == 0 {
		return nil, nil
	}
	// A stream that has been replaced uses the same sequence numbers for other requests.
	last := kept[len(kept)-1]
	stored, err := beside.AtLeader(ctx, js, wire.RequestStream, beside.Request{Seq: last.Seq})
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, err
	}
	if stored == nil || events.InstantOf(stored.Time) != last.Time {
		return nil, nil
	}
	return kept, nil
}

// maxDeletedListed limits the length of the list of deleted messages that the server is asked for.
const maxDeletedListed = 20_000
