package notify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// These constants limit the rate of notifications (invariant N5). For each kind of notification, at
// most `maxIndividualMessages` individual messages are sent per `rateLimitWindow`. Any further
// effects are collected into a burst, which is reported in a single summary. The summary is sent
// when no new effect has arrived for `burstIdleTimeout`, when the burst is older than
// `maxBurstAge`, or when it contains `maxBurst` effects.
const (
	maxIndividualMessages = 5
	rateLimitWindow       = time.Minute
	burstIdleTimeout      = 3 * time.Second
	maxBurstAge           = 15 * time.Second
	maxBurst              = 1000
	// maxListedOperations is the maximum number of operations that are listed in the text of a
	// summary.
	maxListedOperations = 10
	// maxListedDetails is the maximum number of effects whose details a summary shows.
	maxListedDetails = 10
)

// A delivery is one message from the feed.
type delivery interface {
	Data() []byte
	Ack() error
	NakWithDelay(time.Duration) error
}

// pendingDelivery is a delivery that has not been acknowledged.
type pendingDelivery struct {
	delivery
	attempt uint64 // delivery count, starting at 1
}

// burst contains the recent notifications of one kind.
type burst struct {
	singles     []time.Time // when the recent individual messages were posted
	waiting     []pendingDelivery
	first, last time.Time // when the first and the last waiting delivery arrived
}

func (b *burst) canSendIndividually() bool {
	return len(b.waiting) == 0 && (len(b.singles) < maxIndividualMessages || time.Since(b.singles[0]) >= rateLimitWindow)
}

func (b *burst) isDue() bool {
	return len(b.waiting) > 0 && (time.Since(b.last) >= burstIdleTimeout || time.Since(b.first) >= maxBurstAge || len(b.waiting) >= maxBurst)
}

// outbox posts notifications about effects. It acknowledges a feed message only after the
// corresponding notification has been posted (invariant N1).
type outbox struct {
	// noticeFor returns either the notice to post for a delivery or the time to wait before trying
	// again. If the effect no longer needs attention, it returns a nil notice and a zero duration.
	noticeFor func(delivery) (*Notice, time.Duration)
	post      func(context.Context, *Notice) error
	link      func(path string) string
	bursts    map[string]*burst
}

// add either posts the notice for a delivery immediately or queues the delivery to be included in a
// summary.
func (o *outbox) add(ctx context.Context, p pendingDelivery) error {
	notice, err := o.prepareNotice(p)
	if notice == nil {
		return err
	}
	b := o.bursts[notice.On]
	if b == nil {
		b = &burst{}
		o.bursts[notice.On] = b
	}
	if !b.canSendIndividually() {
		b.last = time.Now()
		if len(b.waiting) == 0 {
			b.first = b.last
		}
		b.waiting = append(b.waiting, p)
		return nil
	}
	result := o.post(ctx, notice)
	if result == nil {
		b.singles = append(b.singles[max(0, len(b.singles)-maxIndividualMessages+1):], time.Now())
	}
	return ackOrRedeliver(result, p)
}

// prepareNotice returns the notice to post for a delivery. If there is nothing to post, it returns
// nil and either schedules the message for redelivery or acknowledges it.
func (o *outbox) prepareNotice(p pendingDelivery) (*Notice, error) {
	switch notice, after := o.noticeFor(p.delivery); {
	case after > 0:
		return nil, p.NakWithDelay(after)
	case notice == nil:
		return nil, p.Ack()
	default:
		return notice, nil
	}
}

// flush posts a summary of each burst that is due.
func (o *outbox) flush(ctx context.Context) error {
	var errs []error
	for _, b := range o.bursts {
		if !b.isDue() {
			continue
		}
		var notices []*Notice
		var covered []pendingDelivery
		for _, p := range b.waiting {
			notice, err := o.prepareNotice(p) // the effect may have changed in the meantime
			errs = append(errs, err)
			if notice != nil {
				notices, covered = append(notices, notice), append(covered, p)
			}
		}
		b.waiting = nil
		if len(notices) > 0 {
			errs = append(errs, ackOrRedeliver(o.post(ctx, summarize(notices, o.link)), covered...))
		}
	}
	return errors.Join(errs...)
}

// release returns the pending deliveries to the feed for redelivery.
func (o *outbox) release() {
	for _, b := range o.bursts {
		// If this fails, the messages are still redelivered once `ackWait` has elapsed.
		_ = ackOrRedeliver(errBackoff, b.waiting...)
		b.waiting = nil
	}
}

// ackOrRedeliver acknowledges the deliveries if their notification was posted successfully, and
// requests redelivery otherwise. If the receiver rejected the notification, redelivery is delayed
// for longer so that it does not hold up other notifications.
func ackOrRedeliver(result error, all ...pendingDelivery) error {
	var errs []error
	for _, p := range all {
		switch {
		case result == nil:
			errs = append(errs, p.Ack())
		case errors.Is(result, errBackoff):
			errs = append(errs, p.NakWithDelay(minBackoff))
		default:
			errs = append(errs, p.NakWithDelay(min(2*maxBackoff, minBackoff<<min(p.attempt, 10))))
		}
	}
	return errors.Join(errs...)
}

// describeCounts lists how many effects each operation has.
func describeCounts(counts map[events.OperationName]int64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d for %s", counts[name], name))
	}
	if len(parts) > maxListedOperations {
		parts = append(parts[:maxListedOperations], "and others")
	}
	return strings.Join(parts, ", ")
}

// summarize combines several notices of the same kind into one.
func summarize(combined []*Notice, link func(path string) string) *Notice {
	if len(combined) == 1 {
		return combined[0]
	}
	var notices []*Notice
	for _, n := range combined {
		notices = append(notices, n.parts...)
		if n.parts == nil {
			notices = append(notices, n)
		}
	}
	s := &Notice{On: notices[0].On, At: notices[0].At, Count: len(notices), parts: notices}
	if s.On == home.NotifyPause {
		s.Title, s.Link = fmt.Sprintf("Sending was paused %d more times", s.Count), link("/")
		for _, n := range notices {
			s.Text = strings.TrimPrefix(s.Text+"\n"+n.Text, "\n")
		}
		return s
	}
	counts := map[events.OperationName]int64{}
	for _, n := range notices {
		s.EffectIDs = append(s.EffectIDs, n.EffectID)
		counts[n.Operation]++
	}
	what, path := "were refused", "/effects?state=refused"
	switch s.On {
	case home.NotifyApproval:
		what, path = "are awaiting approval", "/approvals"
	case home.NotifyUnknown:
		what, path = "may have happened", "/effects?state=unknown"
	case home.NotifyUnsent:
		what, path = "were approved but not sent", "/"
	case home.NotifyContradicted:
		what, path = "were contradicted", "/"
	}
	s.Title, s.Link = fmt.Sprintf("%d more effects %s", s.Count, what), link(path)
	s.Text = s.Title + ": " + describeCounts(counts) + "."
	for i, n := range notices {
		if n.Amount == "" {
			break
		}
		if i == maxListedDetails {
			s.Text += fmt.Sprintf("\nand %d more", len(notices)-i)
			break
		}
		s.Text += "\n" + n.Amount + ": " + n.Resource
	}
	return s
}
