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

// Config is whom to tell, and what.
type Config struct {
	URL    string
	Format string        // of [home.NotifyConfig]
	On     []string      // of [home.NotifyKinds]
	MinAge time.Duration // how long an effect must have waited
	File   string        // remembers the conditions that were told

	JetStream  jetstream.JetStream
	State      func() *aggregate.State // as far as this node has read the log
	Now        func() events.Instant
	Distrusted func() string // why the ledger is not trusted; empty if it is
	Leads      func() bool
	Link       func(path string) string // to a page of the console; empty if there is none
	Problems   *monitor.Problems
	Logger     *slog.Logger
}

// Notifier tells people.
type Notifier struct {
	Config
	to *receiver
}

// New returns a notifier; nothing is told before it runs.
func New(c Config) *Notifier { return &Notifier{Config: c, to: newReceiver(c.URL, c.Format)} }

// consumer is the durable consumer of the feed that remembers what was told.
const consumer = "notify"

// kindOf says by which event of the feed people learn of a kind.
var kindOf = map[string]events.Type{home.NotifyApproval: events.TypePrepared, home.NotifyUnknown: events.TypeUnknown, home.NotifyRefused: events.TypeRefused}

// The checks under which failures are reported.
const (
	checkReceiver = "notify"
	checkFeed     = "notify_feed"
)

// errAckPendingLimit is the server's error for a consumer that exceeds its max_ack_pending.
const errAckPendingLimit jetstream.ErrorCode = 10121

const (
	together   = 256
	answerWait = 30 * time.Second // until a message comes again that nobody answered for
	firstTry   = time.Second      // again after a receiver has failed
	look       = 5 * time.Second  // between checks of the conditions
	fetchWait  = time.Second      // for the next events, before bursts are checked
	// maxAckPending bounds the effects that wait for min_age or for the receiver.
	maxAckPending = 1 << 16
	// feedGrace is how long the feed may be unavailable, as it is in a new ledger or during a
	// failover.
	feedGrace = 10 * time.Second
)

// Effects tells of effects as the feed has them, until ctx ends. One node does that: who leads.
func (n *Notifier) Effects(ctx context.Context) {
	var subjects []string
	for kind, event := range kindOf {
		if slices.Contains(n.On, kind) {
			subjects = append(subjects, wire.FeedPrefix+"*.*."+string(event))
		}
	}
	if len(subjects) == 0 {
		return
	}
	slices.Sort(subjects)
	defer func() { // the next leader posts what is left
		n.to.forget()
		n.Problems.Clear(checkReceiver)
		n.Problems.Clear(checkFeed)
	}()
	out := &outbox{about: n.aboutDelivery, post: n.post, link: n.Link, bursts: map[string]*burst{}}
	for ctx.Err() == nil {
		if err := n.follow(ctx, subjects, out); err != nil && ctx.Err() == nil {
			n.Logger.Debug("cannot read the feed for notifications", "error", err)
			n.Problems.Raise(monitor.Problem{Check: checkFeed, After: feedGrace,
				Says: "no notifications are sent, because the feed cannot be read: " + err.Error()})
			wait.For(ctx, firstTry)
		}
	}
}

// openConsumer creates or updates the consumer, within the max_ack_pending that the server allows.
// A new consumer skips earlier events.
func (n *Notifier) openConsumer(ctx context.Context, subjects []string) (jetstream.Consumer, error) {
	for limit := maxAckPending; ; limit /= 2 {
		c, err := n.JetStream.CreateOrUpdateConsumer(ctx, wire.FeedStream, jetstream.ConsumerConfig{Durable: consumer, FilterSubjects: subjects,
			DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckExplicitPolicy, AckWait: answerWait, MaxDeliver: -1, MaxAckPending: limit})
		var refused *jetstream.APIError
		if limit == 1 || !errors.As(err, &refused) || refused.ErrorCode != errAckPendingLimit {
			return c, err
		}
	}
}

// follow passes the feed's events to out, until ctx is canceled or the feed fails.
func (n *Notifier) follow(ctx context.Context, subjects []string, out *outbox) error {
	defer out.release()
	c, err := n.openConsumer(ctx, subjects)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		if pause := n.to.backoff(); pause > 0 {
			out.release()
			wait.For(ctx, pause)
			continue
		}
		batch, err := c.Fetch(together, jetstream.FetchMaxWait(fetchWait))
		if err != nil {
			return err
		}
		var failed error
		// later, the server could redeliver a message during its post
		late := time.Now().Add(answerWait / 2)
		for m := range batch.Messages() {
			if failed != nil || ctx.Err() != nil || time.Now().After(late) {
				_ = m.NakWithDelay(firstTry) // without a delay, this same fetch receives it again
				continue
			}
			p := pending{m, 1}
			if meta, err := m.Metadata(); err == nil {
				p.attempt = meta.NumDelivered
			}
			failed = out.add(ctx, p)
		}
		if err := errors.Join(failed, batch.Error(), out.flush(ctx)); err != nil {
			return err
		}
		n.Problems.Clear(checkFeed)
	}
	return nil
}

// post delivers a notice, and reports a receiver that keeps failing.
func (n *Notifier) post(ctx context.Context, notice *Notice) error {
	err := n.to.post(ctx, notice)
	if err != nil && !errors.Is(err, errBackoff) {
		n.Logger.Warn("cannot deliver a notification; retrying later", "on", notice.On, "error", err)
	}
	if cause := n.to.failure(); cause != nil {
		n.Problems.Raise(monitor.Problem{Check: checkReceiver,
			Says: "notifications are not delivered: " + cause.Error() + "; repair the receiver, or correct notify.url in effectd.yaml and restart the node"})
	} else {
		n.Problems.Clear(checkReceiver)
	}
	return err
}

func (n *Notifier) aboutDelivery(d delivery) (*Notice, time.Duration) {
	ev, err := events.OpenEvent(d.Data())
	if err != nil {
		n.Logger.Debug("skipping the notification for an event of a later version", "error", err)
		return nil, 0
	}
	return n.about(&ev)
}

// about is what people are to be told of an event, if anything any more; or how long it is to
// wait before that can be said.
func (n *Notifier) about(ev *events.Event) (*Notice, time.Duration) {
	s := n.State()
	if s.Head().Time < ev.Time { // the feed can be ahead
		return nil, firstTry
	}
	e := s.Effect(ev.EffectID)
	if e == nil {
		if s.Unread() != nil {
			return nil, firstTry
		}
		return nil, 0
	}
	waits := map[events.Type]wire.State{events.TypePrepared: wire.StatePrepared, events.TypeUnknown: wire.StateUnknown, events.TypeRefused: wire.StateRefused}
	if e.State != waits[ev.Type] || ev.Type == events.TypeRefused && e.Refused.Reason == events.ReasonWithdrawn {
		return nil, 0
	}
	if left := n.MinAge - n.Now().Sub(ev.Time); left > 0 && ev.Type != events.TypeRefused {
		return nil, left
	}
	who := " of " + string(e.Actor())
	notice := &Notice{EffectID: e.ID, Operation: e.Operation(), At: ev.Time, Link: n.Link("/effects/" + string(e.ID))}
	switch ev.Type {
	case events.TypePrepared:
		notice.On, notice.Title = home.NotifyApproval, "An effect waits for approval"
		notice.Text = fmt.Sprintf("%s%s waits for a person until %s: %s", e.Operation(), who, e.ExpiresAt().Time().Format("2006-01-02 15:04 UTC"), e.ID)
		notice.Link = n.Link("/approvals")
	case events.TypeUnknown:
		notice.On, notice.Title = home.NotifyUnknown, "An effect may have happened"
		notice.Text = fmt.Sprintf("Nothing is proven of %s%s; its budget is held until somebody finds out: %s", e.Operation(), who, e.ID)
	default:
		notice.On, notice.Title = home.NotifyRefused, "An effect was refused"
		notice.Text = fmt.Sprintf("%s%s was refused (%s): %s", e.Operation(), who, e.Refused.Reason, e.ID)
	}
	return notice, 0
}
