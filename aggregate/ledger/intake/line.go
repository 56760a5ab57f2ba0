package intake

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tracecontext"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	// ackWait is longer than one attempt and the pause after it.
	ackWait   = 30 * time.Second
	prefetch  = 64 // each pull asks for this many messages, which then come one at a time
	heartbeat = 5 * time.Second
	// forgotten is when the server drops the consumer of a line that nobody runs any
	// more. The queue itself forgets nothing.
	forgotten = 24 * time.Hour
)

// line decides the requests of one principal, one after the other (I2).
type line struct {
	*Intake
	caller aggregate.Caller
}

func (l *line) run(ctx context.Context) {
	for n := 0; ; n++ {
		err := l.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		l.log.Warn("the intake of a principal begins again", "principal", l.caller.Actor(), "error", err)
		if backoff(ctx, n) != nil {
			return
		}
	}
}

// follow takes requests until something fails.
func (l *line) follow(ctx context.Context) error {
	consumer, err := l.open(ctx)
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(prefetch), jetstream.PullHeartbeat(heartbeat))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		if err := l.bringToEnd(ctx, m); err != nil {
			return err
		}
	}
}

// open makes the consumer anew: what an earlier life had taken comes at once, and
// before what follows it.
func (l *line) open(ctx context.Context) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, apiWait)
	defer cancel()
	name := "intake-" + wire.NameOf(l.caller.Tenant, l.caller.Principal)
	if err := l.js.DeleteConsumer(ctx, wire.RequestStream, name); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, fmt.Errorf("consumer %s: %w", name, err)
	}
	c, err := l.js.CreateConsumer(ctx, wire.RequestStream, jetstream.ConsumerConfig{
		Durable: name, FilterSubject: wire.RequestsSubject(l.caller.Tenant, l.caller.Principal),
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1, MaxAckPending: 1, InactiveThreshold: forgotten})
	if err != nil {
		return nil, fmt.Errorf("consumer %s: %w", name, err)
	}
	return c, nil
}

// bringToEnd brings one request to a durable end and acks it (I1). While the ledger
// cannot take it, it stays out: nothing of this principal overtakes it (I4).
func (l *line) bringToEnd(ctx context.Context, m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	about, err := l.decide(ctx, m.Headers(), m.Data(), events.InstantOf(meta.Timestamp), meta.Sequence.Stream, m.InProgress)
	if err != nil {
		return err
	}
	return l.done(ctx, m, about)
}

// decide has a request decided, or its denial kept, and returns what it was about; nothing if it was
// denied: nobody knows what it was meant for. waiting is told now and again that it is still under way.
func (l *line) decide(ctx context.Context, header nats.Header, body []byte, at events.Instant, seq uint64, waiting func() error) (events.OperationName, error) {
	for n := 0; ; n++ {
		request, refusal := wire.Decode[wire.SubmitRequest](body)
		if refusal == nil {
			refusal = l.ledger.Accept(tracecontext.With(ctx, header.Get(tracecontext.Header)), l.caller, request, at)
		}
		if refusal == nil {
			return request.Operation, nil
		}
		if !waits(refusal.Code) {
			err := l.denials.put(ctx, l.denial(refusal, request, seq))
			if err == nil {
				return "", nil
			}
			refusal = wire.NewError(wire.LedgerUnavailable, "the denial cannot be stored: "+err.Error())
		}
		if n == 0 {
			l.log.Warn("a request waits in the intake", "principal", l.caller.Actor(), "request", seq, "code", refusal.Code, "message", refusal.Message)
		}
		if err := errors.Join(backoff(ctx, n), waiting()); err != nil {
			return "", err
		}
	}
}

// Restore decides a request that was kept outside of the queue, as it would have been there.
func (i *Intake) Restore(ctx context.Context, subject string, header nats.Header, body []byte, at events.Instant, seq uint64) error {
	c, ok := requester(subject)
	if !ok {
		return nil // nobody asks there
	}
	_, err := (&line{Intake: i, caller: c}).decide(ctx, header, body, at, seq, func() error { return nil })
	return err
}

// done rids the queue of a request. One that may hold a protected payload is
// overwritten: what is merely removed stays in the file for a while (I8).
func (l *line) done(ctx context.Context, m jetstream.Msg, o events.OperationName) error {
	if l.ledger.Protects(o) {
		if err := l.erase(ctx, m); err != nil {
			l.log.Warn("a request with a protected payload is removed, but not overwritten", "principal", l.caller.Actor(), "error", err)
		}
	}
	return m.Ack()
}

func (l *line) erase(ctx context.Context, m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, apiWait)
	defer cancel()
	stream, err := l.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return err
	}
	return stream.SecureDeleteMsg(ctx, meta.Sequence.Stream)
}

// denial is what is kept of a refused request: ids only if they are some.
func (l *line) denial(refusal *wire.Error, r wire.SubmitRequest, seq uint64) wire.Denial {
	d := l.denials.of(l.caller, wire.EffectSubmit, refusal)
	d.RequestSeq = seq
	about{RunID: r.RunID, CausalID: r.CausalID}.tell(&d)
	return d
}

// waits reports whether a request that is refused with a code is kept and asked
// again. Everything else is an answer: nothing retries by itself.
func waits(c wire.Code) bool {
	switch c {
	case wire.LedgerUnavailable, wire.CommitUnknown, wire.ClockUntrusted, wire.LedgerUntrusted, // nothing is decided now
		wire.QuotaExceeded, wire.CapacityExhausted: // no effect came to be, for want of room
		return true
	}
	return false
}

// backoff sleeps after failure n, from 50 ms to 5 s. It returns an error if ctx is canceled.
func backoff(ctx context.Context, n int) error {
	if !wait.For(ctx, min(5*time.Second, 50*time.Millisecond<<min(n, 10))) {
		return context.Cause(ctx)
	}
	return nil
}
