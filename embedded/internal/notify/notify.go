package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// Config configures a [Notifier].
type Config struct {
	Receivers []home.NotifyConfig
	Units     words.Units // how to display amounts
	Dir       string      // directory of the files that record when each condition was last reported

	JetStream jetstream.JetStream
	Consumers *provision.Registry
	State     func() *aggregate.State // this node's current state
	Now       func() events.Instant
	View      func() monitor.View
	Link      func(path string) string // returns a console URL, or "" if there is no console
	Problems  *monitor.Problems
	Logger    *slog.Logger

	Node        string          // this node's name
	AbsentNodes func() []string // the nodes that are not reporting
}

// A Notifier sends notifications.
type Notifier struct{ subscribers []*subscriber }

// A subscriber sends the notifications of one receiver, independently of the others (invariant N6).
type subscriber struct {
	Config
	home.NotifyConfig
	// suffix distinguishes the names of the subscriber's consumer and file. It does not depend on the
	// URL, so that pending notifications are delivered after a URL has been corrected.
	suffix   string
	triggers []events.Type
	to       *receiver
	problems *problemBoard
	// firstEvent is the ordinal of the event at which a new consumer starts. If it is
	// 0, the consumer starts at the next event that is published.
	firstEvent uint64
}

// New returns a notifier. It sends nothing until [Notifier.Effects] or [Notifier.Conditions] runs.
func New(c Config) *Notifier {
	n, problems, seen := &Notifier{}, &problemBoard{to: c.Problems}, map[string]int{}
	for _, r := range c.Receivers {
		s := &subscriber{Config: c, NotifyConfig: r, to: newReceiver(r.URL, r.Format), problems: problems}
		s.triggers = s.triggerEvents()
		audience := strings.Join(slices.Sorted(slices.Values(r.Groups.All())), " ")
		seen[audience]++
		if audience != "" || seen[audience] > 1 {
			s.suffix = fmt.Sprintf("-%.12s-%d", events.DigestBytes([]byte(audience)), seen[audience])
		}
		n.subscribers = append(n.subscribers, s)
	}
	return n
}

// Effects reads the feed and sends notifications about effects until ctx is canceled. It runs only
// on the leader.
func (n *Notifier) Effects(ctx context.Context) { n.runEach(ctx, (*subscriber).reportEffects) }

// Conditions sends notifications about ongoing conditions until ctx is canceled. Every node reports
// its own problems. Only the leader reports those of the ledger.
func (n *Notifier) Conditions(ctx context.Context) { n.runEach(ctx, (*subscriber).reportConditions) }

func (n *Notifier) runEach(ctx context.Context, run func(*subscriber, context.Context)) {
	var all sync.WaitGroup
	for _, s := range n.subscribers {
		all.Go(func() { run(s, ctx) })
	}
	all.Wait()
}

// ConsumerPrefix begins the name of each durable feed consumer that tracks delivered notifications.
// The embedded server denies auditors the names that begin with it.
const ConsumerPrefix = "notify"

// triggerEvents returns the types of the events that may trigger a notification.
func (n *subscriber) triggerEvents() (all []events.Type) {
	for kind, types := range map[string][]events.Type{
		home.NotifyApproval:     {events.TypePrepared},
		home.NotifyUnknown:      {events.TypeUnknown},
		home.NotifyRefused:      {events.TypeRefused},
		home.NotifyPause:        {events.TypePaused},
		home.NotifyContradicted: {events.TypeContradicted},
		home.NotifyUnsent:       {events.TypePermitted, events.TypeAdmissionRefused, events.TypeRefused, events.TypeSettled},
	} {
		if n.isEnabled(kind) {
			all = append(all, types...)
		}
	}
	if n.Groups != "" && n.isEnabled(home.NotifyApproval) {
		all = append(all, events.TypeApproved, events.TypeAccessChanged, events.TypePasskeysChanged)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// impliedBy maps a kind of notification to another kind that also enables it.
var impliedBy = map[string]string{monitor.NotifyFailing: home.NotifyUnknown, home.NotifyContradicted: home.NotifyUnknown, home.NotifyUnsent: home.NotifyApproval}

// isEnabled reports whether the receiver gets notifications of the given kind.
func (n *subscriber) isEnabled(kind string) bool {
	if n.Groups != "" && kind != home.NotifyApproval && kind != home.NotifyUnsent {
		return false
	}
	return slices.Contains(n.On.All(), kind) || slices.Contains(n.On.All(), impliedBy[kind])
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
	// abandonedAfter is how long the server keeps the consumer of a receiver that has been removed
	// from a list.
	abandonedAfter = 7 * 24 * time.Hour
)

func (n *subscriber) reportEffects(ctx context.Context) {
	var subjects []string
	for _, event := range n.triggers {
		subjects = append(subjects, wire.FeedPrefix+"*.*."+string(event))
	}
	if len(subjects) == 0 {
		return
	}
	if users := n.State().Users(); n.Groups != "" && len(users) > 0 && !slices.ContainsFunc(users, n.hasMember) {
		n.Logger.Warn("a receiver of notifications gets nothing until a user belongs to one of its groups; check notify.groups in effectd.yaml", "groups", n.Groups)
	}
	defer func() { // the next leader posts the remaining notifications
		n.to.resetFailures()
		n.problems.clear(n, receiverCheckName)
		n.problems.clear(n, feedCheckName)
	}()
	out := &outbox{noticeFor: n.noticeForDelivery, post: n.post, link: n.Link, bursts: map[string]*burst{}}
	// Record the starting point now, so that no events are skipped if the feed does not exist yet.
	n.firstEvent = n.State().Head().Events + 1
	for ctx.Err() == nil {
		if err := n.followFeed(ctx, subjects, out); err != nil && ctx.Err() == nil {
			n.Logger.Debug("cannot read the feed for notifications", "error", err)
			n.problems.raise(n, monitor.Problem{Check: feedCheckName, After: feedGracePeriod,
				Message: "notifications are not being sent, because the feed cannot be read: " + err.Error()})
			wait.For(ctx, minBackoff)
		}
	}
}

// openConsumer creates or updates the feed consumer, lowering `max_ack_pending` if the server's
// limit requires it. A newly created consumer skips the events that were recorded before this node
// became the leader.
func (n *subscriber) openConsumer(ctx context.Context, subjects []string) (jetstream.Consumer, error) {
	cfg := jetstream.ConsumerConfig{Durable: ConsumerPrefix + n.suffix, FilterSubjects: subjects, DeliverPolicy: jetstream.DeliverNewPolicy,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1}
	if n.suffix != "" {
		cfg.InactiveThreshold = abandonedAfter
	}
	stream, err := n.JetStream.Stream(ctx, wire.FeedStream)
	if err != nil {
		return nil, err
	}
	// A consumer of the old stream would be deleted with it, and its successor would not start at firstEvent.
	offset := n.State().Head().FeedOffset
	if feed.OffsetOf(stream.CachedInfo()) != offset {
		return nil, errors.New("it has not been rebuilt since the last gap in the ledger's history")
	}
	defer n.Consumers.Save()
	switch existing, err := stream.Consumer(ctx, cfg.Durable); {
	case err == nil: // a consumer's start position cannot be changed
		cfg.DeliverPolicy, cfg.OptStartSeq = existing.CachedInfo().Config.DeliverPolicy, existing.CachedInfo().Config.OptStartSeq
	case !errors.Is(err, jetstream.ErrConsumerNotFound):
		return nil, err
	case n.firstEvent > 0:
		cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, offset+n.firstEvent
	}
	for limit := maxAckPending; ; limit /= 2 {
		cfg.MaxAckPending = limit
		c, err := n.Consumers.Provide(ctx, stream, cfg)
		var refused *jetstream.APIError
		if limit == 1 || !errors.As(err, &refused) || refused.ErrorCode != errAckPendingLimit {
			return c, err
		}
	}
}

// followFeed reads events from the feed and adds them to the outbox, until ctx is canceled or the
// feed cannot be read.
func (n *subscriber) followFeed(ctx context.Context, subjects []string, out *outbox) error {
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
		n.problems.clear(n, feedCheckName)
	}
	return nil
}

// post delivers a notice, and raises a problem if the receiver keeps failing.
func (n *subscriber) post(ctx context.Context, notice *Notice) error {
	converted := *notice // the caller may post the notice again
	converted.At = n.State().Head().Clock.WallTime(notice.At)
	err := n.to.post(ctx, &converted)
	if err != nil && !errors.Is(err, errBackoff) {
		n.Logger.Warn("cannot deliver a notification; retrying later", "on", notice.On, "error", err)
	}
	if cause := n.to.failureCause(); cause != nil {
		n.problems.raise(n, monitor.Problem{Check: receiverCheckName,
			Message: "notifications are not being delivered" + n.describe() + ": " + cause.Error() + "; fix the receiver, or correct notify.url in effectd.yaml and restart the node"})
	} else {
		n.problems.clear(n, receiverCheckName)
	}
	return err
}

func (n *subscriber) noticeForDelivery(d delivery) (*Notice, time.Duration) {
	ev, err := events.OpenEvent(d.Data())
	if err != nil {
		n.Logger.Debug("skipping a notification because the event was written by a newer version of effectd", "error", err)
		return nil, 0
	}
	return n.noticeForEvent(&ev)
}

// describe names the receiver in a message, unless it is the only one.
func (n *subscriber) describe() string {
	if len(n.Config.Receivers) == 1 {
		return ""
	}
	return fmt.Sprintf(" to receiver %d", slices.Index(n.Config.Receivers, n.NotifyConfig)+1)
}
