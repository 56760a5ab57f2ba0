package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// looksPerWindow is how often the replicas must answer while the queue is watched.
const looksPerWindow = 10

// removeIfStopped saves and deletes a queue without a leader, if its replicas turn out to have stopped.
func (r *Repairer) removeIfStopped(ctx context.Context, queue *jetstream.StreamInfo) error {
	if err := sleep(ctx, r.timing.grace); err != nil {
		return err
	}
	queue, err := r.lookAgain(ctx, queue)
	if err != nil {
		return err
	}
	r.report(stateLeaderless)
	replicas, err := listReplicas(r.JS, queue)
	if err != nil {
		return err
	}
	if queue, err = r.enableReads(ctx, queue, replicas); err != nil {
		return err
	}
	if err := r.watch(ctx, queue, replicas); err != nil {
		return err
	}
	r.Log.Warn("the replicas of the request queue have stopped, so its stream is replaced; if the NATS servers have logged "+
		"\"last msgid mismatch\", a producer has set a header that it must not set", "header", jetstream.ExpectedLastMsgIDHeader)
	r.report(stateReplacing)
	closed := withPhase(queue.Config, phaseClosed)
	closed.Subjects = []string{closedSubject}
	if queue, err = r.update(ctx, queue, closed); err != nil {
		return err
	}
	r.afterStep("closed")
	if err := r.save(ctx, queue, replicas); err != nil {
		return err
	}
	return r.deleteStream(ctx, queue, wire.RequestStream)
}

// enableReads makes the replicas serve direct gets. A restarted server does so only after the setting
// has been turned off and on.
func (r *Repairer) enableReads(ctx context.Context, queue *jetstream.StreamInfo, replicas []replica) (_ *jetstream.StreamInfo, err error) {
	c := withPhase(queue.Config, cmp.Or(phaseOf(queue), phaseWatched))
	if c.AllowDirect {
		if err := pingAll(ctx, replicas); !errors.Is(err, errSilent) {
			return queue, err
		}
		c.AllowDirect = false
		if queue, err = r.update(ctx, queue, c); err != nil {
			return nil, err
		}
	}
	c.AllowDirect = true
	return r.update(ctx, queue, c)
}

func pingAll(ctx context.Context, replicas []replica) error {
	for _, one := range replicas {
		if err := one.ping(ctx); err != nil {
			return err
		}
	}
	return nil
}

// watch succeeds only if the replicas have stopped (invariant R1).
func (r *Repairer) watch(ctx context.Context, queue *jetstream.StreamInfo, replicas []replica) error {
	for look := 0; ; look++ {
		if err := pingAll(ctx, replicas); err != nil {
			return err
		}
		if _, err := r.lookAgain(ctx, queue); err != nil || look == looksPerWindow {
			return err
		}
		if err := sleep(ctx, r.timing.window/looksPerWindow); err != nil {
			return err
		}
	}
}

// save succeeds only if the saved stream has all of the queue's requests (invariant R2).
func (r *Repairer) save(ctx context.Context, queue *jetstream.StreamInfo, replicas []replica) error {
	source, agreed, err := findMajority(ctx, replicas)
	if err != nil {
		return err
	}
	saved, err := r.prepareCopy(ctx, queue, agreed)
	if err != nil {
		return err
	}
	position := uint64(0)
	err = source.walk(ctx, 0, func(batch []*Request) error {
		var copies []*nats.Msg
		for _, m := range batch {
			position++
			if position <= saved.stored {
				continue
			}
			if err := source.fillInTime(ctx, m); err != nil {
				return err
			}
			copies = append(copies, m.copyTo(saved.subject(), position))
		}
		return r.publish(ctx, savedStream, copies)
	})
	if err != nil {
		return err
	}
	_, now, err := findMajority(ctx, replicas)
	if err != nil {
		return err
	}
	if now != agreed || position != agreed.Count {
		return errChanged
	}
	return r.denyMinority(ctx, queue, replicas, agreed)
}

// prepareCopy returns a saved stream for this content, which may already have some of the requests.
func (r *Repairer) prepareCopy(ctx context.Context, queue *jetstream.StreamInfo, agreed content) (*savedCopy, error) {
	saved, err := lookUpCopy(ctx, r.JS)
	if err != nil {
		return nil, err
	}
	if saved != nil {
		if saved.Created.Equal(queue.Created) && saved.Content == agreed {
			return saved, nil
		}
		if err := r.deleteStream(ctx, queue, savedStream); err != nil {
			return nil, err
		}
	}
	config, err := json.Marshal(queue.Config)
	if err != nil {
		return nil, err
	}
	last := max(agreed.Last, queue.State.LastSeq, queue.Config.FirstSeq)
	m := manifest{Created: queue.Created, Content: agreed, FirstSeq: last + sequenceGap, Config: config}
	c, err := m.savedConfig(queue.Config)
	if err != nil {
		return nil, err
	}
	if _, err := r.lookAgain(ctx, queue); err != nil {
		return nil, err
	}
	return &savedCopy{manifest: m}, r.createStream(ctx, c)
}

// denyMinority denies the requests that follow the majority's last one on another replica. That replica
// has almost certainly missed their removal, but no request may vanish on such an assumption.
func (r *Repairer) denyMinority(ctx context.Context, queue *jetstream.StreamInfo, replicas []replica, agreed content) error {
	removedThrough := max(queue.State.FirstSeq, 1) - 1
	for _, one := range replicas {
		err := one.walk(ctx, max(agreed.Last, removedThrough), func(batch []*Request) error {
			for _, m := range batch {
				if err := one.fillInTime(ctx, m); err != nil {
					return err
				}
			}
			if _, err := r.lookAgain(ctx, queue); err != nil { // the batch must not be from a new queue
				return err
			}
			return r.Deny(ctx, batch)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// publish stores copies of requests, and waits until all of them are durable.
func (r *Repairer) publish(ctx context.Context, stream string, copies []*nats.Msg) error {
	if len(copies) == 0 {
		return nil
	}
	conn := r.JS.Conn()
	acks, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return err
	}
	defer acks.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	for _, m := range copies {
		m.Reply = acks.Subject
		if err := conn.PublishMsg(m); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for range copies {
		m, err := acks.NextMsgWithContext(ctx)
		if err != nil {
			return fmt.Errorf("copy requests to %s: %w; %s", stream, err, checkServers)
		}
		var ack struct {
			Stream string              `json:"stream"`
			Error  *jetstream.APIError `json:"error"`
		}
		if json.Unmarshal(m.Data, &ack) != nil || ack.Error != nil || ack.Stream != stream {
			return fmt.Errorf("copy requests to %s: the server replied %s", stream, m.Data)
		}
	}
	r.afterStep("copied a batch to " + stream)
	return nil
}
