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

const (
	together   = 256
	answerWait = 30 * time.Second // until a message comes again that nobody answered for
	firstTry   = time.Second      // again after a receiver has failed
	lastTries  = 5 * time.Minute
	look       = 5 * time.Second // for the next messages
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
	for ctx.Err() == nil {
		if err := n.follow(ctx, subjects); err != nil && ctx.Err() == nil {
			n.Logger.Debug("the feed cannot be followed for messages at present", "error", err)
			wait.For(ctx, firstTry) // a new ledger has none yet
		}
	}
}

// follow tells what comes next. What came before there was anybody to tell is not told.
func (n *Notifier) follow(ctx context.Context, subjects []string) error {
	c, err := n.JetStream.CreateOrUpdateConsumer(ctx, wire.FeedStream, jetstream.ConsumerConfig{Durable: consumer, FilterSubjects: subjects,
		DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckExplicitPolicy, AckWait: answerWait, MaxDeliver: -1, MaxAckPending: 1 << 16})
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		batch, err := c.Fetch(together, jetstream.FetchMaxWait(look))
		if err != nil {
			return err
		}
		var fault error
		late := time.Now().Add(answerWait / 2) // so that what is told in time is not told twice
		for m := range batch.Messages() {
			if fault != nil || ctx.Err() != nil || time.Now().After(late) { // whoever goes on need not wait for it
				_ = m.NakWithDelay(firstTry) // without a delay, this same fetch receives it again
				continue
			}
			fault = n.effect(ctx, m)
		}
		if err := errors.Join(fault, batch.Error()); err != nil {
			return err
		}
	}
	return nil
}

// effect tells of one event, or has it come again later (N1).
func (n *Notifier) effect(ctx context.Context, m jetstream.Msg) error {
	ev, err := events.OpenEvent(m.Data())
	if err != nil {
		n.Logger.Debug("nobody is told of an event of a later version", "error", err)
		return m.Ack()
	}
	notice, after := n.about(&ev)
	if after > 0 {
		return m.NakWithDelay(after)
	}
	if notice != nil {
		if err := n.to.post(ctx, notice); err != nil {
			n.Logger.Warn("nobody was told; it is tried again", "on", notice.On, "error", err)
			tries := uint64(1)
			if meta, err := m.Metadata(); err == nil {
				tries = meta.NumDelivered
			}
			return m.NakWithDelay(min(lastTries, firstTry<<min(tries-1, 10)))
		}
	}
	return m.Ack()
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
