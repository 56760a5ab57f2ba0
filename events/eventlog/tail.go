package eventlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	prefetchMessages = 128 // number of messages that a consumer prefetches
	// prefetchBytes limits each of a consumer's requests, so that large entries are prefetched in
	// smaller numbers. A consumer would stall at an entry that is larger.
	prefetchBytes = 2 * maxFetchBytes
	// heartbeatInterval is the consumer's heartbeat interval. A consumer is dropped after two
	// missed heartbeats.
	heartbeatInterval = 500 * time.Millisecond
	// nearbyHeartbeatInterval applies to a consumer on the reader's own server, whose loss also ends
	// the connection.
	nearbyHeartbeatInterval = 15 * time.Second
	// consumerIdleTimeout is how long a consumer may be idle before the server deletes it.
	consumerIdleTimeout = 30 * time.Second
)

// Tail implements [Log].
func (s *Stream) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	t := tailer{s: s, name: "tail", next: max(from, 1), prev: prev, fn: fn}
	if s.cfg.Alone {
		var leave func()
		t.local, leave = s.appended.subscribe()
		defer leave()
	}
	return t.run(ctx)
}

// run delivers entries until ctx is canceled, or until an error that a retry cannot fix.
func (t *tailer) run(ctx context.Context) error {
	defer t.deleting.Wait()
	for n := 1; ; n++ {
		reached := t.next
		err := t.catchUp(ctx)
		if err == nil {
			err = t.wait(ctx)
		}
		var h *fatalError
		switch {
		case errors.As(err, &h):
			return h.err
		case ctx.Err() != nil:
			return ctx.Err()
		case t.s.nc.IsClosed():
			return ErrClosed
		case err == nil, t.next > reached:
			n = 0
		// The log did not reply, or the consumer disappeared. Retry after a backoff.
		case !backoff(ctx, n):
			return ctx.Err()
		}
	}
}

// errSkipped is returned when a consumer skips a sequence number. The tailer then reads the log
// directly to find out whether the skipped entry exists.
var errSkipped = errors.New("the consumer skipped a sequence number")

// A tailer holds the state of one call to Tail: the next sequence number to deliver and the digest
// of the preceding entry. The digest is empty if it is not known.
type tailer struct {
	s    *Stream
	name string // the prefix of the consumers' names
	next uint64
	prev events.Digest
	fn   func(events.Stored) error

	local chan events.Stored // locally appended entries; nil if there may be other writers

	// reached is a copy of next for other goroutines. So is awaited, which is zero during the callback.
	reached, awaited atomic.Uint64
	hasStalled       bool // the last consumer stalled
	deleting         sync.WaitGroup
}

// A fatalError wraps an error that makes Tail return instead of retrying.
type fatalError struct{ err error }

func (e *fatalError) Error() string { return e.err.Error() }

// catchUp reads and delivers entries until it reaches the end of the log.
func (t *tailer) catchUp(ctx context.Context) error {
	for {
		entries, err := t.s.Read(ctx, t.next, 0)
		for _, e := range entries {
			if err := t.deliver(e); err != nil {
				return err
			}
		}
		var d *Distrust
		switch {
		case errors.As(err, &d):
			return &fatalError{d}
		case errors.Is(err, ErrArchive) && t.s.cfg.Poll > 0:
			// Only CLI commands poll. A node can keep retrying until the archive is readable, but a
			// command must not hang, so the error is fatal.
			return &fatalError{err}
		case err != nil || len(entries) == 0:
			return err
		}
	}
}

// deliver passes the entry at t.next to the callback.
func (t *tailer) deliver(e events.Stored) error {
	if t.prev != "" {
		if err := checkLink(t.prev, e); err != nil {
			return &fatalError{err}
		}
	}
	if err := t.fn(e); err != nil {
		return &fatalError{err}
	}
	t.next, t.prev = e.Seq+1, e.SHA256
	return nil
}

// wait blocks until the caller needs to read the log again to catch up. While it is waiting, it may
// pass newly appended entries to the callback itself.
func (t *tailer) wait(ctx context.Context) error {
	switch {
	case t.s.cfg.Poll > 0:
		wait.For(ctx, t.s.cfg.Poll)
		return ctx.Err()
	case t.local != nil:
		return t.followLocalAppends(ctx)
	}
	return t.follow(ctx)
}

// follow creates a dedicated consumer and delivers its entries until the connection is lost, or the
// consumer is deleted, stalls or skips a sequence number.
func (t *tailer) follow(ctx context.Context) error {
	consumer, err := t.createConsumer(ctx, t.next)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	for consumer != nil {
		consumer, err = t.consumeAndWatch(ctx, consumer)
	}
	return err
}

func (t *tailer) createConsumer(ctx context.Context, from uint64) (jetstream.Consumer, error) {
	cfg := transientConsumerConfig(from)
	cfg.Name = t.name + "_" + rand.Text()[:12]
	return t.s.createConsumer(ctx, cfg)
}

// discard deletes a consumer in the background, because a lost server does not reply.
func (t *tailer) discard(c jetstream.Consumer) { t.deleting.Go(func() { t.s.deleteConsumer(c) }) }

// consumeAndWatch delivers a consumer's entries, and then deletes it. It returns a nearby consumer to
// continue with, or an error.
func (t *tailer) consumeAndWatch(ctx context.Context, c jetstream.Consumer) (nearby jetstream.Consumer, err error) {
	defer t.discard(c)
	consuming, stop := context.WithCancelCause(ctx)
	t.reached.Store(t.next)
	var watching sync.WaitGroup
	watching.Go(func() {
		if t.awaitStall(consuming) {
			stop(errStalled)
		}
	})
	heartbeat := nearbyHeartbeatInterval
	if !t.s.isNearby(c) {
		heartbeat = heartbeatInterval
		var delay time.Duration
		if t.hasStalled { // the nearby replica may be the cause
			delay = minSearchDelay
		}
		watching.Go(func() {
			nearby = t.findNearbyConsumer(consuming, delay)
			stop(nil)
		})
	}
	err = t.consume(consuming, c, heartbeat)
	stop(nil)
	watching.Wait()
	t.hasStalled = errors.Is(context.Cause(consuming), errStalled)
	if nearby == nil {
		return nil, err
	}
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return nearby, nil
	}
	t.discard(nearby)
	return nil, err
}

// consume delivers a consumer's entries until it fails or ctx is canceled.
func (t *tailer) consume(ctx context.Context, c jetstream.Consumer, heartbeat time.Duration) error {
	messages, err := c.Messages(jetstream.PullMaxMessagesWithBytesLimit(prefetchMessages, prefetchBytes), jetstream.PullHeartbeat(heartbeat))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer messages.Stop()
	defer t.s.onDisconnect(messages.Stop)()
	for first := t.next; ; {
		t.reached.Store(t.next)
		t.awaited.Store(t.next)
		received, err := messages.Next(jetstream.NextContext(ctx))
		t.awaited.Store(0)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		m, err := parseMessage(received)
		if err != nil {
			return err
		}
		if m.seq >= c.CachedInfo().Config.OptStartSeq && m.seq < first {
			continue // the previous consumer has delivered it
		}
		if m.seq != t.next {
			return errSkipped
		}
		e, err := t.s.opener.decode(m)
		if err != nil {
			return &fatalError{err}
		}
		if err := t.deliver(e); err != nil {
			return err
		}
	}
}

// transientConsumerConfig returns the configuration of an unreplicated consumer that starts at the
// given sequence number.
func transientConsumerConfig(from uint64) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		DeliverPolicy:     jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:       from,
		AckPolicy:         jetstream.AckNonePolicy,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: consumerIdleTimeout,
	}
}

// createConsumer creates a consumer. The request has a timeout, because a server that has no leader
// never replies, and a retry may reach a different server.
func (s *Stream) createConsumer(ctx context.Context, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	return s.stream.CreateConsumer(ctx, cfg)
}

func parseMessage(msg jetstream.Msg) (message, error) {
	meta, err := msg.Metadata()
	if err != nil {
		return message{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return message{meta.Sequence.Stream, msg.Data()}, nil
}

// onDisconnect calls stop once when the connection is lost. A consumer may not survive a
// disconnect, and detecting that through missed heartbeats would take seconds.
func (s *Stream) onDisconnect(stop func()) (cancel func()) {
	changes := s.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, open := <-changes; open {
			stop()
		}
	}()
	return func() {
		s.nc.RemoveStatusListener(changes)
		<-done
	}
}

// deleteConsumer deletes a transient consumer. If the request fails, the server deletes the
// consumer after the idle timeout.
func (s *Stream) deleteConsumer(c jetstream.Consumer) {
	if !s.nc.IsConnected() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.AckWait)
	defer cancel()
	_ = s.stream.DeleteConsumer(ctx, c.CachedInfo().Name)
}
