package natsserver

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A crowdedFeed is a feed on which a test reaches the limit of shared consumers.
type crowdedFeed struct {
	jetstream.Stream
	t       *testing.T
	server  *Server
	auditor *userConn
	created int
	stopped atomic.Pointer[time.Time] // the time on the gate's clock, or nil while it runs
}

func newCrowdedFeed(t *testing.T) *crowdedFeed {
	t.Helper()
	s, people, _ := startWithAllRoles(t)
	f := &crowdedFeed{t: t, server: s}
	backendOf(s).authenticator.gate.Load().now = f.now // before the gate's first request
	f.auditor = dialAs(t, s.ClientURL(), people['U'])
	f.Stream = openFeed(t, f.auditor.Conn)
	return f
}

func (f *crowdedFeed) now() time.Time {
	if stopped := f.stopped.Load(); stopped != nil {
		return *stopped
	}
	return time.Now()
}

func (f *crowdedFeed) add(c jetstream.ConsumerConfig) jetstream.Consumer {
	f.t.Helper()
	c.MemoryStorage, c.InactiveThreshold, c.AckWait = true, time.Hour, time.Hour
	return must(f.CreateConsumer(f.t.Context(), c))(f.t)
}

// fillAt stops the gate's clock, and creates consumers until the gate refuses one. It returns the
// consumers that this has deleted, in order.
func (f *crowdedFeed) fillAt(now time.Time) (deleted []string) {
	f.t.Helper()
	f.stopped.Store(&now)
	before := listConsumers(f.t, f)
	for range maxSharedConsumers + 1 {
		f.created++
		refusal := callConsumerAPI(f.t, f.auditor, fmt.Sprint("CREATE.EFFECT_FEED.filler", f.created),
			createBody(`"ack_policy":"explicit","mem_storage":true,"inactive_threshold":3600000000000`))
		after := listConsumers(f.t, f)
		deleted = append(deleted, slices.DeleteFunc(before, func(name string) bool { return slices.Contains(after, name) })...)
		before = after
		if refusal == nil {
			continue
		}
		if refusal.ErrCode != uint16(server.JSMaximumConsumersLimitErr) {
			f.t.Fatalf("refusal = %v, want the limit", refusal)
		}
		return deleted
	}
	f.t.Fatal("the gate refused no consumer, want the limit")
	return nil
}

func TestOnlyIdleEphemeralConsumersMakeRoom(t *testing.T) {
	f, ctx, start := newCrowdedFeed(t), t.Context(), time.Now()
	own := openFeed(t, connectService(t, f.server, Ledger))
	must(own.CreateConsumer(ctx, jetstream.ConsumerConfig{Name: "_check", InactiveThreshold: time.Hour}))(t)
	next := func(c jetstream.Consumer) jetstream.Msg { return must(c.Next(jetstream.FetchMaxWait(waitTimeout)))(t) }
	pull := func(name string) *nats.Subscription {
		c := f.add(jetstream.ConsumerConfig{Name: name, FilterSubject: "effects.event.*.*.none"})
		inbox := must(f.auditor.SubscribeSync(f.auditor.NewInbox()))(t)
		if err := f.auditor.PublishRequest(consumerAPI+"MSG.NEXT.EFFECT_FEED."+name, inbox.Subject, []byte("1")); err != nil {
			t.Fatal(err)
		}
		for must(c.Info(ctx))(t).NumWaiting == 0 {
			time.Sleep(time.Millisecond)
		}
		return inbox
	}

	f.add(jetstream.ConsumerConfig{Durable: "durable"})
	pull("waiting")
	next(f.add(jetstream.ConsumerConfig{Name: "unacknowledged"}))
	f.add(jetstream.ConsumerConfig{Name: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	f.add(jetstream.ConsumerConfig{Name: "last", DeliverPolicy: jetstream.DeliverLastPolicy})
	f.add(jetstream.ConsumerConfig{Name: "each-last", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "effects.event.>"})
	delivering := f.add(jetstream.ConsumerConfig{Name: "delivering", AckPolicy: jetstream.AckNonePolicy})
	slow := next(f.add(jetstream.ConsumerConfig{Name: "acknowledging"}))
	f.add(jetstream.ConsumerConfig{Name: "reset"})

	f.add(jetstream.ConsumerConfig{Name: "unused"})
	pullFirst(t, f.add(jetstream.ConsumerConfig{Name: "added-for-each-poll", DeliverPolicy: jetstream.DeliverLastPolicy}))
	next(f.add(jetstream.ConsumerConfig{Name: "finished", DeliverPolicy: jetstream.DeliverLastPolicy, AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true}))
	if err := pull("abandoned").Unsubscribe(); err != nil {
		t.Fatal(err)
	}

	recent := time.Now()
	next(delivering)
	if err := slow.DoubleAck(ctx); err != nil {
		t.Fatal(err)
	}
	if refusal := callConsumerAPI(t, f.auditor, "RESET.EFFECT_FEED.reset", ""); refusal != nil {
		t.Fatal(refusal)
	}
	f.add(jetstream.ConsumerConfig{Name: "young"})

	if got := f.fillAt(start.Add(30 * time.Second)); len(got) != 0 {
		t.Errorf("deleted within 30s = %v, want none", got)
	}
	if got, want := f.fillAt(recent.Add(30*time.Second)), []string{"unused", "finished", "abandoned"}; !slices.Equal(got, want) {
		t.Errorf("deleted after 30s = %v, want %v", got, want)
	}
	if got := len(listConsumers(t, f)); got != maxSharedConsumers+1 {
		t.Errorf("consumers = %d, want the limit and the node's own", got)
	}
	pullFirst(t, must(f.Consumer(ctx, fmt.Sprint("filler", f.created-1)))(t))
}

// The reader of a deleted consumer gets an error, and an ordered reader continues without a gap.
func TestReaderOfDeletedConsumerMissesNothingSilently(t *testing.T) {
	f, ctx := newCrowdedFeed(t), t.Context()
	plain := f.add(jetstream.ConsumerConfig{Name: "plain"})
	pullFirst(t, plain)
	ordered := must(f.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{}))(t)
	messages := must(ordered.Messages(jetstream.PullMaxMessages(1), jetstream.PullHeartbeat(500*time.Millisecond)))(t)
	defer messages.Stop()
	wantNext := func(want uint64) {
		t.Helper()
		m := must(messages.Next(jetstream.NextMaxWait(waitTimeout)))(t)
		if got := must(m.Metadata())(t).Sequence.Stream; got != want {
			t.Fatalf("ordered reader's message = %d, want %d", got, want)
		}
	}
	wantNext(1)
	if got := f.fillAt(time.Now().Add(time.Minute)); !slices.Contains(got, "plain") || !slices.Contains(got, ordered.CachedInfo().Name) {
		t.Fatalf("deleted = %v, want both readers' consumers", got)
	}
	ledger := connectService(t, f.server, Ledger)
	for range 2 {
		must(ledger.Request("effects.event.main.charge.settled", []byte("later"), waitTimeout))(t)
	}
	if m, err := plain.Next(jetstream.FetchMaxWait(waitTimeout)); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("pull of the deleted consumer = %v, %v, want no responders", m, err)
	}
	if err := f.DeleteConsumer(ctx, "filler1"); err != nil {
		t.Fatal(err)
	}
	wantNext(2)
	wantNext(3)
}
