package sealed

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// expirySubject has the time up to which payloads have expired (invariant S10), in nanoseconds. It is
// in the response stream, because older versions take every message of the payload stream for a
// payload, and because a server that is killed while it updates a stream's metadata loses that stream.
var expirySubject = responseSubject("~expired", "payloads")

// ExpiredUpTo returns the recorded ledger time up to which payloads have expired, or 0. An effect that
// had ended by then no longer keeps its payload, unless [NeedsPayload] has another reason than its age.
func ExpiredUpTo(ctx context.Context, js jetstream.JetStream) (events.Instant, error) {
	upTo, _, err := readExpiry(ctx, js)
	return upTo, err
}

// readExpiry returns the recorded time and the sequence number of its message, or zeros.
func readExpiry(ctx context.Context, js jetstream.JetStream) (upTo events.Instant, seq uint64, _ error) {
	m, err := beside.AtLeader(ctx, js, wire.ResponseStream, beside.Request{LastFor: expirySubject})
	if errors.Is(err, jetstream.ErrMsgNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	nanoseconds, _ := strconv.ParseInt(string(m.Data), 10, 64) // an invalid record is replaced
	return events.Instant(nanoseconds), m.Sequence, nil
}

// RecordExpiry replaces the time that [ExpiredUpTo] returns.
func (s *Store) RecordExpiry(ctx context.Context, upTo events.Instant) error {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	stream, err := s.responses.ensureStream(ctx)
	if err != nil {
		return err
	}
	_, previous, err := readExpiry(ctx, s.js)
	if err == nil {
		err = s.responses.publish(ctx, expirySubject, strconv.AppendInt(nil, int64(upTo), 10))
	}
	if err != nil {
		return fmt.Errorf("write to stream %s: %w", wire.ResponseStream, err)
	}
	if previous > 0 {
		_ = stream.DeleteMsg(ctx, previous) // readers ignore it
	}
	return nil
}

// An expiryRecord is what [Store.Tidy] knows about the time up to which payloads have expired.
type expiryRecord struct {
	upTo     events.Instant
	recorded events.Instant // differs from upTo after a failed write
	isLoaded bool
}

// loadExpiry reads the record once. A time after the log's last entry stems from a history that was
// lost, and would cover new effects, so it is reset.
func (t *tidyPass) loadExpiry(ctx context.Context, lastEntry events.Instant) {
	r := &t.store.expiry
	if r.isLoaded {
		return
	}
	recorded, err := ExpiredUpTo(ctx, t.store.js)
	if err != nil {
		return // `keep` alone decides until a later pass can read the record
	}
	r.recorded, r.isLoaded = recorded, true
	if recorded <= lastEntry {
		r.upTo = max(r.upTo, recorded)
	}
}

// saveExpiry writes the record if it has changed. A failure must not keep expired payloads in the stream.
func (s *Store) saveExpiry(ctx context.Context) {
	r := &s.expiry
	if r.upTo == r.recorded {
		return
	}
	if err := s.RecordExpiry(ctx, r.upTo); err != nil {
		s.log.Warn("cannot record that protected payloads have expired; retrying at the next scan", "error", err)
		return
	}
	r.recorded = r.upTo
}

// keepAt returns how long an ended effect keeps its payload at a time. A longer `keep` brings back no
// payload that has expired.
func (t *tidyPass) keepAt(at events.Instant) time.Duration {
	return min(t.keep, at.Sub(t.store.expiry.upTo))
}
