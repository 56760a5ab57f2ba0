package monitor

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const (
	consumerCheck = "audit_consumer"
	// consumerLossTTL is how long a loss is reported after the consumer has read on.
	consumerLossTTL = 24 * time.Hour
	// consumerWarningRatio is the share of the feed's retention at which a lag is reported.
	consumerWarningRatio = 0.8
)

// A ConsumerSample is one measurement of an auditor's consumer, and of its stream just before.
type ConsumerSample struct {
	User    aggregate.Caller
	Stream  string
	Created time.Time // of the consumer
	// First, Last, Delivered and AckFloor are sequence numbers in the stream, less the feed's offset.
	First, Last, Delivered, AckFloor uint64
	Deliveries                       uint64 // including redeliveries
	Pending                          uint64 // the number of messages that are delivered, but not acknowledged
	// Retention is how much of the stream's size or age limit the unacknowledged messages use, from 0 to 1.
	Retention float64
}

// An AuditConsumer is what the samples of one consumer have shown. The server skips removed messages without
// a trace, so only a comparison of samples reveals a loss once the reader has read on.
type AuditConsumer struct {
	ConsumerSample
	Lost   uint64 // a lower bound
	LostAt time.Time
	// LostPending is the part of Lost that was pending in the last sample before its removal. The server treats
	// a removal as an acknowledgement, so a real one between those two samples is invisible.
	LostPending uint64
}

// IsInUse reports whether the consumer has ever delivered a message.
func (s ConsumerSample) IsInUse() bool { return s.Deliveries > 0 }

// passed returns the newest message that has been delivered, or never will be.
func (s ConsumerSample) passed() uint64 { return max(s.Delivered, max(s.First, 1)-1) }

func (s ConsumerSample) lag() uint64 { return max(s.Last, s.AckFloor) - s.AckFloor }

// pendingBefore returns how many of the pending messages, at least, are retained and precede a sequence number.
func (s ConsumerSample) pendingBefore(seq uint64) uint64 {
	oldest, end := max(s.AckFloor+1, s.First), min(seq, s.Delivered+1)
	if s.Pending == 0 || end <= oldest {
		return 0
	}
	n := s.Pending - min(s.Pending, s.Delivered+1-end)
	if s.AckFloor+1 >= s.First { // the message after the floor is pending
		n = max(n, 1)
	}
	return min(n, end-oldest)
}

// With returns c after a further sample. The zero AuditConsumer has had none.
func (c AuditConsumer) With(s ConsumerSample, now time.Time) AuditConsumer {
	isSame := c.Created.Equal(s.Created) && c.Deliveries <= s.Deliveries
	// A reader that begins after the stream has removed messages starts at the oldest one, and loses nothing.
	hadMissedNothing := c.IsInUse() || c.First <= 1
	next, lost := AuditConsumer{ConsumerSample: s}, s.passed()-s.Delivered
	if isSame && hadMissedNothing {
		expected := c.passed() + s.Deliveries - c.Deliveries
		lost = max(s.passed(), expected) - expected
	}
	if isSame && now.Sub(c.LostAt) < consumerLossTTL {
		next.Lost, next.LostAt, next.LostPending = c.Lost, c.LostAt, c.LostPending
	}
	if isSame {
		pending := c.pendingBefore(s.First)
		lost, next.LostPending = lost+pending, next.LostPending+pending
	} else { // more can be pending than are retained if they expired while the server was stopped
		lost += s.Pending - min(s.Pending, s.Delivered+1-min(s.First, s.Delivered+1))
	}
	if s.IsInUse() && lost > 0 {
		next.Lost, next.LostAt = next.Lost+lost, now
	}
	return next
}

func (v *View) consumerFindings(r Reader) (all []Finding) {
	for _, c := range v.AuditConsumers {
		if message := c.describeProblem(); message != "" && r.oversees(c.User.Tenant) {
			all = append(all, Finding{Tenant: c.User.Tenant, Alert: "EffectdWarning", Check: consumerCheck, Warning: true, Message: message})
		}
	}
	for _, item := range attention.LostLogAccess(v.State, r.oversees) {
		all = append(all, Finding{Tenant: item.Tenant, Alert: "EffectdWarning", Check: consumerCheck, Warning: true, Message: item.Message, Remedy: item.Remedy})
	}
	return append(all, v.recreationFindings(r)...)
}

func (c AuditConsumer) describeProblem() string {
	name := "the consumer of " + string(events.ActorOf(c.User.Tenant, c.User.Principal)) + " on " + c.Stream
	caveat := ""
	if c.LostPending > 0 {
		caveat = fmt.Sprintf(" (its reader had fetched %d, and may have acknowledged some in the last seconds)", c.LostPending)
	}
	switch {
	case c.Lost > 0 && c.Stream == wire.LogStream:
		return fmt.Sprintf("%s has lost at least %s to archiving%s; to read archived entries, that auditor runs %s",
			name, words.Count(c.Lost, "entry", "entries"), caveat, hint.New("export", ""))
	case c.Lost > 0:
		return fmt.Sprintf("%s has lost at least %s, which the feed dropped before they were acknowledged%s; the log has them, "+
			"and that auditor can read them with %s", name, words.Count(c.Lost, "event", "events"), caveat, hint.New("watch", "--from 1"))
	case c.IsInUse() && c.Retention >= consumerWarningRatio:
		return fmt.Sprintf("%s is %s behind, and is about to lose events: it has reached %.0f%% of the feed's retention; "+
			"restart its reader, or raise feed_bytes or feed_age", name, words.Count(c.lag(), "event", "events"), 100*min(c.Retention, 1))
	}
	return ""
}

// largestConsumerLags returns the largest lag of the consumers that are in use, by stream.
func (v *View) largestConsumerLags() map[string]uint64 {
	lags := map[string]uint64{wire.FeedStream: 0, wire.LogStream: 0}
	for _, c := range v.AuditConsumers {
		if c.IsInUse() {
			lags[c.Stream] = max(lags[c.Stream], c.lag())
		}
	}
	return lags
}
