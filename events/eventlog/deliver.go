package eventlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// maxAckPending limits the number of delivered but unacknowledged entries.
	maxAckPending = 1024
	// redeliveryDelay is the time after which an unacknowledged entry is delivered again.
	redeliveryDelay = 5 * time.Second
)

// Deliveries implements [Log].
func (s *Stream) Deliveries(ctx context.Context, durable string, from uint64) (Deliveries, error) {
	d := &deliveries{s: s, durable: durable, from: max(from, 1)}
	var err error
	for range maxReadAttempts {
		if err = d.open(ctx); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("deliveries %s: %w", durable, err)
	}
	return d, nil
}

type deliveries struct {
	s       *Stream
	durable string
	from    uint64

	messages jetstream.MessagesContext // nil until the consumer is opened or reopened
	stopped  bool
}

// ConsumerConfig returns the configuration of the durable consumer that Deliveries creates. The
// owner of an external server can use it to create the consumer in advance.
func ConsumerConfig(durable string, from uint64) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable:       durable,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:   max(from, 1),
		AckPolicy:     jetstream.AckExplicitPolicy,
		// Allow unlimited deliveries, because the server silently stops redelivering an entry once
		// it reaches the limit.
		MaxDeliver:    -1,
		MaxAckPending: maxAckPending,
		AckWait:       redeliveryDelay,
	}
}

// open finds or creates the consumer and starts prefetching.
func (d *deliveries) open(ctx context.Context) error {
	consumer, err := d.findConsumer(ctx)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		consumer, err = d.s.createConsumer(ctx, ConsumerConfig(d.durable, d.from))
	}
	if err != nil {
		return d.s.diagnoseNoReply(ctx, err)
	}
	if c := consumer.CachedInfo().Config; c.AckPolicy != jetstream.AckExplicitPolicy || c.MaxDeliver > 0 ||
		c.FilterSubject != "" || len(c.FilterSubjects) > 0 || c.HeadersOnly || c.InactiveThreshold > 0 {
		return &Distrust{Reason: "consumer " + d.durable + " is configured in a way that could skip entries"}
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(prefetchMessages), jetstream.PullHeartbeat(heartbeatInterval))
	if err != nil {
		return d.s.wrapConnectionError(err)
	}
	d.messages = messages
	return nil
}

func (d *deliveries) findConsumer(ctx context.Context) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, d.s.cfg.AckWait)
	defer cancel()
	return d.s.stream.Consumer(ctx, d.durable)
}

func (d *deliveries) close() {
	if d.messages != nil {
		d.messages.Stop()
		d.messages = nil
	}
}

// Next implements [Deliveries].
func (d *deliveries) Next(ctx context.Context) (Delivery, error) {
	for n := 0; ; n++ {
		delivery, err := d.next(ctx)
		var distrusted *Distrust
		switch {
		case err == nil, errors.As(err, &distrusted):
			return delivery, err
		case ctx.Err() != nil:
			return Delivery{}, ctx.Err()
		case d.stopped, d.s.nc.IsClosed():
			return Delivery{}, ErrClosed
		}
		if n > 0 && !backoff(ctx, n) {
			return Delivery{}, ctx.Err()
		}
	}
}

func (d *deliveries) next(ctx context.Context) (Delivery, error) {
	if d.stopped {
		return Delivery{}, ErrClosed
	}
	if d.messages == nil {
		if err := d.open(ctx); err != nil {
			return Delivery{}, err
		}
	}
	msg, err := d.messages.Next(jetstream.NextContext(ctx))
	if err != nil {
		if ctx.Err() == nil {
			d.close()
		}
		return Delivery{}, err
	}
	m, times, err := parseMessage(msg)
	if err != nil {
		return Delivery{}, err
	}
	e, err := d.s.opener.decode(m)
	if err != nil {
		return Delivery{}, err
	}
	return Delivery{Stored: e, Times: times, ack: msg.Ack}, nil
}

// Stop implements [Deliveries]. It must not be called concurrently with Next.
func (d *deliveries) Stop() {
	d.stopped = true
	d.close()
}
