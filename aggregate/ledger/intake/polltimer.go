package intake

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// sleepingListInterval is how often a sleeping intake lists the stream's subjects.
const sleepingListInterval = idlePollsPerListing * maxPollInterval

// A pollTimer determines when the intake next polls the stream. The delay grows while no request
// arrives. If the timer may subscribe, it then sleeps until a producer publishes a request.
//
// The subscription only ends the sleep, and the stream remains the only source of requests. It
// takes a single message, so a busy queue costs nothing and a flood cannot overload the connection.
//
// A request is published before it is stored, so the polls must outlast a write. The timer
// subscribes as soon as the polls have slowed down, and sleeps only after idlePollsPerListing
// polls. A message or a lost connection restarts that count. A write that takes even longer is
// found by the periodic listing.
type pollTimer struct {
	nc           *nats.Conn         // nil if the timer must not subscribe
	subscription *nats.Subscription // nil until the polls have slowed down
	published    chan struct{}
	disconnected chan nats.Status
}

func newPollTimer(nc *nats.Conn) *pollTimer {
	t := &pollTimer{nc: nc}
	if nc != nil {
		t.published, t.disconnected = make(chan struct{}, 1), nc.StatusChanged(nats.RECONNECTING)
	}
	return t
}

// awaitPoll blocks until the next poll is due, or ctx is canceled. It takes the number of polls
// since the last request, and returns that number for the next poll. The intake lists the subjects
// if the result is a multiple of idlePollsPerListing.
func (t *pollTimer) awaitPoll(ctx context.Context, idle, principals int) int {
	delay, next := min(maxPollInterval, minPollInterval<<min(idle, 8)), idle+1
	switch {
	case t.nc == nil && idle >= 2*idlePollsPerListing: // about four seconds without a request
		delay = wait.UntilTick(wait.IdleInterval / 2)
	case t.nc == nil, delay < maxPollInterval:
	case t.subscription == nil:
		t.subscribe()
	case idle >= idlePollsPerListing:
		delay, next = wait.UntilTick(sleepingListInterval), idlePollsPerListing
	}
	if !wait.For(ctx, time.Duration(principals)*pollDelayPerWorker) {
		return next
	}
	select {
	case <-ctx.Done():
	case <-time.After(delay):
	case <-t.published:
		t.subscription, next = nil, 0
	case <-t.disconnected:
		next = 0
	}
	return next
}

// subscribe subscribes to the next request. It fails only if the connection is closed.
func (t *pollTimer) subscribe() {
	s, err := t.nc.Subscribe(wire.RequestPrefix+"*.*", func(*nats.Msg) {
		select {
		case t.published <- struct{}{}:
		default:
		}
	})
	if err == nil && s.AutoUnsubscribe(1) == nil {
		t.subscription = s
	}
}

func (t *pollTimer) stop() {
	if t.nc != nil {
		t.nc.RemoveStatusListener(t.disconnected)
	}
	if t.subscription != nil {
		_ = t.subscription.Unsubscribe() // fails only if the subscription has already ended
	}
}
