package repair

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// create creates the new queue, which producers cannot reach yet.
func (r *Repairer) create(ctx context.Context, saved *savedCopy) error {
	if saved.stored != saved.Content.Count {
		return fmt.Errorf("it was deleted when %s had only %d of its %d requests; only effectd recover recreates it", savedStream, saved.stored, saved.Content.Count)
	}
	var old jetstream.StreamConfig
	if err := json.Unmarshal(saved.Config, &old); err != nil {
		return fmt.Errorf("read the metadata of %s: %w", savedStream, err)
	}
	return r.createStream(ctx, saved.refillConfig(old))
}

// refill copies the remaining requests to the new queue, and then opens it (invariant R4).
func (r *Repairer) refill(ctx context.Context, queue *jetstream.StreamInfo, saved *savedCopy) error {
	if saved == nil || !saved.isSuccessor(queue) {
		return fmt.Errorf("its copy in %s is missing", savedStream)
	}
	stored := max(queue.State.LastSeq+1, saved.FirstSeq) - saved.FirstSeq
	err := r.walkCopy(ctx, stored, saved.Content.Count, func(batch []*Request) error {
		var copies []*nats.Msg
		for _, m := range batch {
			copies = append(copies, m.copyTo(m.refillSubject(), saved.FirstSeq+m.Sequence-1))
		}
		return r.publish(ctx, wire.RequestStream, copies)
	})
	if err != nil {
		return err
	}
	if err := r.open(ctx, queue); err != nil {
		return err
	}
	r.Log.Warn("the request queue has been repaired", "requests", saved.Content.Count)
	return nil
}

// open lets producers publish again, once every other node's lease has expired (invariant R7).
func (r *Repairer) open(ctx context.Context, queue *jetstream.StreamInfo) error {
	if err := sleep(ctx, 2*r.timing.lease); err != nil {
		return err
	}
	queue, err := r.lookAgain(ctx, queue)
	if err != nil {
		return err
	}
	if _, err := r.update(ctx, queue, openConfig(queue.Config)); err != nil {
		return err
	}
	r.afterStep("opened")
	return nil
}

// retireCopy deletes the copy of an earlier queue (invariant R3). If a recovery has created the present
// queue, the saved requests can no longer be put in order, and are denied.
func (r *Repairer) retireCopy(ctx context.Context, queue *jetstream.StreamInfo, saved *savedCopy) error {
	if !saved.isSuccessor(queue) {
		if err := r.walkCopy(ctx, 0, saved.stored, func(batch []*Request) error { return r.Deny(ctx, batch) }); err != nil {
			return err
		}
	}
	return r.deleteStream(ctx, queue, savedStream)
}

// walkCopy passes the saved requests from position after+1 through `last` to `use`, in batches.
func (r *Repairer) walkCopy(ctx context.Context, after, last uint64, use func([]*Request) error) error {
	for after < last {
		batch := make([]*Request, min(batchRequests, last-after))
		var reading errgroup.Group
		for i := range batch {
			reading.Go(func() error {
				m, err := beside.AtLeader(ctx, r.JS, savedStream, beside.Request{Seq: after + 1 + uint64(i)})
				if err == nil {
					batch[i], err = parseCopy(m)
				}
				return err
			})
		}
		if err := reading.Wait(); err != nil {
			return fmt.Errorf("read %s: %w", savedStream, err)
		}
		if err := use(batch); err != nil {
			return err
		}
		after += uint64(len(batch))
	}
	return nil
}
