package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// Config configures a [Notifier].
type Config struct {
	URL    string
	Format string        // see [home.NotifyConfig]
	On     []string      // a subset of [home.NotifyKinds]
	MinAge time.Duration // how long an effect must wait before it triggers a notification
	File   string        // path of the file that records when each condition was last reported

	JetStream jetstream.JetStream
	State     func() *aggregate.State // this node's current state
	Now       func() events.Instant
	View      func() monitor.View
	Link      func(path string) string // returns a console URL, or "" if there is no console
	Problems  *monitor.Problems
	Logger    *slog.Logger
}

// A Notifier sends notifications.
type Notifier struct {
	Config
	to *receiver
	// firstEvent is the sequence number of the feed event at which a new consumer starts. If it is
	// 0, the consumer starts at the next event that is published.
	firstEvent uint64
}

// New returns a notifier. It sends nothing until [Notifier.Effects] or [Notifier.Conditions] runs.
func New(c Config) *Notifier { return &Notifier{Config: c, to: newReceiver(c.URL, c.Format)} }

// consumerName is the name of the durable feed consumer that tracks delivered notifications.
const consumerName = "notify"

// triggerEvents maps each notification kind to the event that triggers it.
var triggerEvents = map[string]events.Type{home.NotifyApproval: events.TypePrepared, home.NotifyUnknown: events.TypeUnknown, home.NotifyRefused: events.TypeRefused,
	home.NotifyPause: events.TypePaused, home.NotifyContradicted: events.TypeContradicted}

// isEnabled reports whether notifications of the given kind are configured, or are implied by
// "unknown".
func (n *Notifier) isEnabled(kind string) bool {
	isImplied := kind == monitor.NotifyFailing || kind == home.NotifyContradicted
	return slices.Contains(n.On, kind) || isImplied && slices.Contains(n.On, home.NotifyUnknown)
}

// These are the names of the health checks under which notification failures are reported.
const (
	receiverCheckName = "notify"
	feedCheckName     = "notify_feed"
)

// errAckPendingLimit is the error code that the server returns if a consumer's `max_ack_pending`
// setting is higher than the server allows.
const errAckPendingLimit jetstream.ErrorCode = 10121

const (
	fetchBatchSize = 256
	ackWait        = 30 * time.Second // delay before an unacknowledged message is redelivered
	minBackoff     = time.Second      // initial backoff after a failure
	pollInterval   = 5 * time.Second  // how often the conditions are checked
	fetchWait      = time.Second      // how long to wait for events before checking on bursts
	// maxAckPending limits the number of effects with a pending notification. A notification is
	// pending until `min_age` has elapsed and the receiver has accepted it.
	maxAckPending = 1 << 16
	// feedGracePeriod is how long the feed may be unavailable before a problem is reported. Short
	// outages are normal in a new ledger and during a failover.
	feedGracePeriod = 10 * time.Second
)

// Effects reads the feed and sends notifications about effects until ctx is canceled. It runs only
// on the leader.
func (n *Notifier) Effects(ctx context.Context) {
	var subjects []string
	for kind, event := range triggerEvents {
		if n.isEnabled(kind) {
			subjects = append(subjects, wire.FeedPrefix+"*.*."+string(event))
		}
	}
	if len(subjects) == 0 {
		return
	}
	slices.Sort(subjects)
	defer func() { // the next leader posts the remaining notifications
		n.to.resetFailures()
		n.Problems.Clear(receiverCheckName)
		n.Problems.Clear(feedCheckName)
	}()
	out := &outbox{noticeFor: n.noticeForDelivery, post: n.post, link: n.Link, bursts: map[string]*burst{}}
	// Record the starting point now, so that no events are skipped if the feed does not exist yet.
	n.firstEvent = n.State().Head().Events + 1
	for ctx.Err() == nil {
		if err := n.followFeed(ctx, subjects, out); err != nil && ctx.Err() == nil {
			n.Logger.Debug("cannot read the feed for notifications", "error", err)
			n.Problems.Raise(monitor.Problem{Check: feedCheckName, After: feedGracePeriod,
				Message: "notifications are not being sent, because the feed cannot be read: " + err.Error()})
			wait.For(ctx, minBackoff)
		}
	}
}

// openConsumer creates or updates the feed consumer, lowering `max_ack_pending` if the server's
// limit requires it. A newly created consumer skips the events that were recorded before this node
// became the leader.
func (n *Notifier) openConsumer(ctx context.Context, subjects []string) (jetstream.Consumer, error) {
	cfg := jetstream.ConsumerConfig{Durable: consumerName, FilterSubjects: subjects, DeliverPolicy: jetstream.DeliverNewPolicy,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1}
	switch existing, err := n.JetStream.Consumer(ctx, wire.FeedStream, consumerName); {
	case err == nil: // a consumer's start position cannot be changed
		cfg.DeliverPolicy, cfg.OptStartSeq = existing.CachedInfo().Config.DeliverPolicy, existing.CachedInfo().Config.OptStartSeq
	case !errors.Is(err, jetstream.ErrConsumerNotFound):
		return nil, err
	case n.firstEvent > 0:
		cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, n.firstEvent
	}
	for limit := maxAckPending; ; limit /= 2 {
		cfg.MaxAckPending = limit
		c, err := n.JetStream.CreateOrUpdateConsumer(ctx, wire.FeedStream, cfg)
		var refused *jetstream.APIError
		if limit == 1 || !errors.As(err, &refused) || refused.ErrorCode != errAckPendingLimit {
			return c, err
		}
	}
}

// followFeed reads events from the feed and adds them to the outbox, until ctx is canceled or the
// feed cannot be read.
func (n *Notifier) followFeed(ctx context.Context, subjects []string, out *outbox) error {
	defer out.release()
	c, err := n.openConsumer(ctx, subjects)
	if err != nil {
		return err
	}
	n.firstEvent = 0 // do not repeat notifications if the feed is rebuilt
	for ctx.Err() == nil {
		if pause := n.to.remainingBackoff(); pause > 0 {
			out.release()
			wait.For(ctx, pause)
			continue
		}
		batch, err := c.Fetch(fetchBatchSize, jetstream.FetchMaxWait(fetchWait))
		if err != nil {
			return err
		}
		var failed error
		// Stop posting this batch after half of `ackWait` has elapsed. Any later, the server could
		// redeliver a message while we are still posting it.
		late := time.Now().Add(ackWait / 2)
		for m := range batch.Messages() {
			if failed != nil || ctx.Err() != nil || time.Now().After(late) {
				// without a delay, the current fetch would receive the message again
				_ = m.NakWithDelay(minBackoff)
				continue
			}
			p := pendingDelivery{m, 1}
			if meta, err := m.Metadata(); err == nil {
				p.attempt = meta.NumDelivered
			}
			failed = out.add(ctx, p)
		}
		if err := errors.Join(failed, batch.Error(), out.flush(ctx)); err != nil {
			return err
		}
		n.Problems.Clear(feedCheckName)
	}
	return nil
}

// post delivers a notice, and raises a problem if the receiver keeps failing.
func (n *Notifier) post(ctx context.Context, notice *Notice) error {
	err := n.to.post(ctx, notice)
	if err != nil && !errors.Is(err, errBackoff) {
		n.Logger.Warn("cannot deliver a notification; retrying later", "on", notice.On, "error", err)
	}
	if cause := n.to.failureCause(); cause != nil {
		n.Problems.Raise(monitor.Problem{Check: receiverCheckName,
			Message: "notifications are not being delivered: " + cause.Error() + "; fix the receiver, or correct notify.url in effectd.yaml and restart the node"})
	} else {
		n.Problems.Clear(receiverCheckName)
	}
	return err
}

func (n *Notifier) noticeForDelivery(d delivery) (*Notice, time.Duration) {
	ev, err := events.OpenEvent(d.Data())
	if err != nil {
		n.Logger.Debug("skipping a notification because the event was written by a newer version of effectd", "error", err)
		return nil, 0
	}
	return n.noticeForEvent(&ev)
}

// noticeForEvent returns the notice for an event. If it is too early to decide, it returns how long
// to wait before trying again instead. If the effect no longer needs attention, it returns nil and
// 0.
func (n *Notifier) noticeForEvent(ev *events.Event) (*Notice, time.Duration) {
	if d, ok := ev.Data.(events.Paused); ok {
		return n.noticeForPause(ev, d), 0
	}
	if ev.Type == events.TypeContradicted { // reported at once, even if it has been closed since
		return &Notice{On: home.NotifyContradicted, Title: "An effect was contradicted", EffectID: ev.EffectID, Operation: ev.Operation, At: ev.Time, Link: n.Link("/effects/" + string(ev.EffectID)),
			Text: fmt.Sprintf("New evidence contradicts the record of %s in tenant %s. The alarm stays open until an operator corrects or acknowledges the effect: %s", ev.Operation, ev.Tenant, ev.EffectID)}, 0
	}
	s := n.State()
	if s.Head().Time < ev.Time { // The feed can be ahead of this node's state.
		return nil, minBackoff
	}
	e := s.Effect(ev.EffectID)
	if e == nil {
		if s.Unread() != nil {
			return nil, minBackoff
		}
		return nil, 0
	}
	expectedState := map[events.Type]wire.State{events.TypePrepared: wire.StatePrepared, events.TypeUnknown: wire.StateUnknown, events.TypeRefused: wire.StateRefused}
	if e.State != expectedState[ev.Type] || ev.Type == events.TypeRefused && e.Refused.Reason == events.ReasonWithdrawn {
		return nil, 0
	}
	if left := n.MinAge - n.Now().Sub(ev.Time); left > 0 && ev.Type != events.TypeRefused {
		return nil, left
	}
	who := " from " + string(e.Actor())
	notice := &Notice{EffectID: e.ID, Operation: e.Operation(), At: ev.Time, Link: n.Link("/effects/" + string(e.ID))}
	switch ev.Type {
	case events.TypePrepared:
		notice.On, notice.Title = home.NotifyApproval, "An effect is awaiting approval"
		notice.Text = fmt.Sprintf("%s%s needs approval by %s: %s", e.Operation(), who, e.ExpiresAt().Time().Format("2006-01-02 15:04 UTC"), e.ID)
	case events.TypeUnknown:
		notice.On, notice.Title = home.NotifyUnknown, "An effect may have happened"
		notice.Text = fmt.Sprintf("The outcome of %s%s is unknown, and its budget stays reserved until the effect is settled: %s", e.Operation(), who, e.ID)
	default:
		notice.On, notice.Title = home.NotifyRefused, "An effect was refused"
		notice.Text = fmt.Sprintf("%s%s was refused (%s): %s", e.Operation(), who, e.Refused.Reason, e.ID)
	}
	return notice, 0
}
