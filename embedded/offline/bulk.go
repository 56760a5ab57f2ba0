package offline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	maxUnackedMessages = 256
	maxUnackedBytes    = 4 << 20
	bulkAckTimeout     = time.Minute
	diskCheckBytes     = 256 << 10
)

// A bulkPublisher stores messages without a round trip for each. Every refusal is an error, because
// the server has one code for a full stream, a subject that is taken and a failed write. Nothing is
// known to be stored until [bulkPublisher.flush] has succeeded.
type bulkPublisher struct {
	js           jetstream.JetStream
	unacked      []jetstream.PubAckFuture
	unackedBytes int
	// storeDir is the directory of an embedded server, whose disk is checked after each diskCheckBytes.
	storeDir       string
	uncheckedBytes int
}

func (p *bulkPublisher) publish(ctx context.Context, m *nats.Msg) error {
	for len(p.unacked) >= maxUnackedMessages || p.unackedBytes >= maxUnackedBytes {
		if err := p.awaitOldest(ctx); err != nil {
			return err
		}
	}
	p.uncheckedBytes += len(m.Data)
	if p.storeDir != "" && p.uncheckedBytes >= diskCheckBytes {
		p.uncheckedBytes = 0
		if err := checkDisk(p.storeDir, p.unackedBytes+len(m.Data)); err != nil {
			return err
		}
	}
	ack, err := p.js.PublishMsgAsync(m)
	if err != nil {
		return fmt.Errorf("store %s: %w", m.Subject, err)
	}
	p.unacked = append(p.unacked, ack)
	p.unackedBytes += len(m.Data)
	return nil
}

// flush waits until every message has been stored.
func (p *bulkPublisher) flush(ctx context.Context) error {
	for len(p.unacked) > 0 {
		if err := p.awaitOldest(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *bulkPublisher) awaitOldest(ctx context.Context) (err error) {
	oldest := p.unacked[0]
	select {
	case ack := <-oldest.Ok():
		if ack.Duplicate {
			err = errors.New("the server took the message for a duplicate")
		}
	case err = <-oldest.Err():
	case <-time.After(bulkAckTimeout):
		err = errors.New("the server did not respond")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		if p.storeDir != "" { // another process may have filled the disk
			err = errors.Join(err, checkDisk(p.storeDir, 0))
		}
		return fmt.Errorf("store %s: %w", oldest.Msg().Subject, err)
	}
	p.unacked[0], p.unacked = nil, p.unacked[1:]
	p.unackedBytes -= len(oldest.Msg().Data)
	return nil
}

// storedSize returns what a message without headers counts toward its stream's size limit.
func storedSize(subject string, data []byte) int64 {
	const recordOverhead = 30
	return int64(recordOverhead + len(subject) + len(data))
}
