package embedded

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A slowRouter reaches the same verdict on every request, after a delay.
type slowRouter struct {
	endpoint.Shared
	delay   time.Duration
	refusal *wire.Error
}

func (r slowRouter) Hear(_ string, _ wire.Verb, act func(*wire.Error)) {
	time.AfterFunc(r.delay, func() { act(r.refusal) })
}

func TestNodeInDoubtRepliesLate(t *testing.T) {
	unknown, unavailable := wire.NewError(wire.CommitUnknown, ""), wire.NewError(wire.LedgerUnavailable, "")
	for name, c := range map[string]struct {
		isInDoubt bool
		router    slowRouter
		want      wire.Code
		after     time.Duration
	}{
		"a connected node refuses at once":    {false, slowRouter{refusal: unavailable}, wire.LedgerUnavailable, 0},
		"a request is served at once":         {true, slowRouter{}, "", 0},
		"an unknown outcome waits":            {true, slowRouter{refusal: unknown}, wire.CommitUnknown, 4500 * time.Millisecond},
		"the wait begins with the request":    {true, slowRouter{refusal: unknown, delay: 2 * time.Second}, wire.CommitUnknown, 4500 * time.Millisecond},
		"a missing leader proves nothing now": {true, slowRouter{refusal: unavailable}, wire.CommitUnknown, 4500 * time.Millisecond},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			began, replies := time.Now(), make(chan *wire.Error)
			lateRouter{c.router, func() bool { return c.isInDoubt }}.Hear("reply", wire.EffectSubmit, func(e *wire.Error) { replies <- e })
			var got wire.Code
			if refusal := <-replies; refusal != nil {
				got = refusal.Code
			}
			if got != c.want || time.Since(began) != c.after {
				t.Errorf("%s: reply = %q after %v, want %q after %v", name, got, time.Since(began), c.want, c.after)
			}
		})
	}
}

type absentPeers struct{ leadership.Peers }

func (absentPeers) RequestWithContext(context.Context, string, []byte) (*nats.Msg, error) {
	return nil, nats.ErrNoResponders
}

func TestNoRespondersCountsOnlyOnTheUsersSide(t *testing.T) {
	for reachesUsers, want := range map[bool]error{true: nats.ErrNoResponders, false: nats.ErrTimeout} {
		peers := cautiousPeers{absentPeers{}, func(context.Context) bool { return reachesUsers }}
		if _, err := peers.RequestWithContext(t.Context(), "alive", nil); !errors.Is(err, want) {
			t.Errorf("error when the connections reach each other = %t: %v, want %v", reachesUsers, err, want)
		}
	}
}
