package repair

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// Requests are read and copied in batches of this size.
const (
	batchRequests = 128
	batchBytes    = 1 << 20
)

// A replica is one server's copy of a queue that has no leader.
type replica struct {
	js     jetstream.JetStream
	queue  *jetstream.StreamInfo
	server string
}

// A content summarizes a replica. All replicas apply the same changes in the same order, so two with
// the same count and the same last request have the same requests.
type content struct {
	Count uint64 `json:"count"`
	Last  uint64 `json:"last"`
	Bytes int64  `json:"bytes"`
}

// listReplicas returns every replica of a queue that has no leader, or fails if one is offline.
func listReplicas(js jetstream.JetStream, queue *jetstream.StreamInfo) (all []replica, _ error) {
	for _, peer := range queue.Cluster.Replicas {
		if peer.Offline {
			return nil, fmt.Errorf("the NATS server %s is offline; start it", peer.Name)
		}
		all = append(all, replica{js, queue, peer.Name})
	}
	if len(all) < queue.Config.Replicas {
		return nil, fmt.Errorf("only %d of its %d replicas have a NATS server; add the missing servers", len(all), queue.Config.Replicas)
	}
	return all, nil
}

// get repeats a direct get until this replica answers it.
func (r replica) get(ctx context.Context, request directRequest) (directReply, error) {
	for range maxTriesPerReplica * r.queue.Config.Replicas {
		reply, err := getDirect(ctx, r.js, request)
		if err != nil {
			return reply, fmt.Errorf("a replica %w (%w); %s", errSilent, err, checkServers)
		}
		if reply.server == r.server {
			return reply, nil
		}
	}
	return directReply{}, fmt.Errorf("the replica on the NATS server %s %w; check that server's log", r.server, errSilent)
}

func (r replica) ping(ctx context.Context) error {
	_, err := r.get(ctx, directRequest{Seq: math.MaxInt64, Batch: 1})
	return err
}

// walk passes the replica's requests after a sequence number to `use`, in order and in batches.
func (r replica) walk(ctx context.Context, after uint64, use func([]*Request) error) error {
	for {
		messages, err := r.readBatch(ctx, after)
		if len(messages) == 0 {
			return err
		}
		batch := make([]*Request, len(messages))
		for i, m := range messages {
			batch[i], err = newRequest(m, r.queue)
			if err != nil {
				return err
			}
			after = m.Sequence
		}
		if err := use(batch); err != nil {
			return err
		}
	}
}

// readBatch returns consecutive messages. It returns none, and no error, only if the replica has none.
func (r replica) readBatch(ctx context.Context, after uint64) (batch []*jetstream.RawStreamMsg, _ error) {
	reply, err := r.get(ctx, directRequest{Seq: after + 1, Batch: batchRequests, MaxBytes: batchBytes})
	if err != nil || reply.last == 0 {
		return nil, err
	}
	last := uint64(0)
	for _, received := range reply.messages {
		m, previous := parseDirect(received)
		if m == nil || previous != last {
			break
		}
		batch, last = append(batch, m), m.Sequence
	}
	if len(batch) > 0 {
		return batch, nil
	}
	m, err := r.readObscured(ctx, after)
	if err != nil {
		return nil, err
	}
	return append(batch, m), nil
}

// readObscured reads the next message without relying on its headers (invariant R5). It finds the
// subject by asking which filter selects the message, and leaves the time zero.
func (r replica) readObscured(ctx context.Context, after uint64) (*jetstream.RawStreamMsg, error) {
	reply, err := r.get(ctx, directRequest{Seq: after + 1, Batch: 1})
	if err != nil {
		return nil, err
	}
	if len(reply.messages) != 1 {
		return nil, errors.New("a reply was lost in transit")
	}
	m := &jetstream.RawStreamMsg{Sequence: reply.last, Header: reply.messages[0].Header, Data: reply.messages[0].Data}
	m.Subject, err = r.findSubject(ctx, m.Sequence)
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (r replica) findSubject(ctx context.Context, seq uint64) (string, error) {
	stream, err := r.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return "", err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(">"))
	if err != nil {
		return "", err
	}
	for subject := range info.State.Subjects {
		if reply, err := r.get(ctx, directRequest{Seq: seq, NextFor: subject, Batch: 1}); err != nil || reply.last == seq {
			return subject, err
		}
	}
	return "", fmt.Errorf("cannot determine the subject of request %d, whose headers are malformed", seq)
}

// fillInTime determines the time of a request that [replica.readObscured] has read, by bisection.
func (r replica) fillInTime(ctx context.Context, m *Request) error {
	if !m.Time.IsZero() {
		return nil
	}
	early, late := r.queue.Created.Add(-time.Hour), r.queue.TimeStamp.Add(time.Hour) // the servers' clocks may differ
	for late.Sub(early) > time.Nanosecond {
		middle := early.Add(late.Sub(early) / 2)
		reply, err := r.get(ctx, directRequest{StartTime: middle, Batch: 1})
		if err != nil {
			return err
		}
		if reply.last == 0 || reply.last > m.Sequence {
			late = middle
		} else {
			early = middle
		}
	}
	m.Time = early
	return nil
}

func (r replica) summarize(ctx context.Context) (c content, _ error) {
	err := r.walk(ctx, 0, func(batch []*Request) error {
		for _, m := range batch {
			c = content{c.Count + 1, m.Sequence, c.Bytes + int64(len(m.Data)+minBytes(m.traceContext()))}
		}
		return nil
	})
	return c, err
}

// findMajority reads every replica, and returns one whose content more than half of them have.
func findMajority(ctx context.Context, all []replica) (replica, content, error) {
	holders := map[content][]replica{}
	for _, r := range all {
		c, err := r.summarize(ctx)
		if err != nil {
			return replica{}, content{}, err
		}
		holders[c] = append(holders[c], r)
	}
	for c, same := range holders {
		if 2*len(same) > len(all) {
			return same[0], c, nil
		}
	}
	return replica{}, content{}, errors.New("no majority of its replicas has the same requests; check the logs of the NATS servers")
}
