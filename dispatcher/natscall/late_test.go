package natscall

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Invariant N9. TestMain checks that the listener's connection is closed afterward.
func TestLateRepliesShareOneConnection(t *testing.T) {
	s := startServer(t)
	asked := make(chan *nats.Msg, 3)
	startExecutor(t, s, func(m *nats.Msg) { asked <- m })
	var connections atomic.Int64
	o := newUserOptions(s, "asker")
	connect := o.Connect
	o.Listener = &Listener{}
	o.Connect = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		connections.Add(1)
		return connect(ctx, opts...)
	}
	var waits []*Late
	for i := range cap(asked) {
		a := Do(prooftest.ExpireWhen(t, func() bool { return len(asked) > i }), newTestCall(), o)
		wantResult(t, a, Lost, events.ReasonTimeout, "")
		waits = append(waits, a.Late)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	// Wait until the server has dropped the subscriptions of the calls themselves.
	<-prooftest.ExpireWhen(t, func() bool {
		closed, _ := s.Connz(&server.ConnzOptions{State: server.ConnClosed})
		return closed.NumConns == len(waits) && s.NumClients() == 2
	}).Done()
	for _, w := range waits {
		<-prooftest.ExpireWhen(t, func() bool { return s.GlobalAccount().SubscriptionInterest(w.inbox) }).Done()
	}
	for _, w := range waits {
		m := <-asked
		replyWith(`{"effect_id":"E2","status":500}`)(m)
		replyWith(successReply)(m)
		if a, ok := w.Await(ctx); !ok || a.Status != 200 {
			t.Errorf("late answer = %+v, %v, want status 200", a, ok)
		}
	}
	if got := connections.Load(); got != 4 {
		t.Errorf("connections = %d, want one for each of 3 calls, and one for the listener", got)
	}
}

func TestListenerGivesUpOldAndExcessWaits(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		l, began := &Listener{}, time.Now()
		o := Options{Now: time.Now, Deadline: began.Add(time.Second)}
		var waits []*Late
		for range 3 {
			w := l.watch("inbox", Call{Body: make([]byte, maxLateBytes/2)}, o)
			w.start.Stop()
			l.add(w)
			waits = append(waits, w)
		}
		for i, want := range []time.Duration{0, time.Second + lateWindow} {
			if _, ok := waits[i].Await(t.Context()); ok || time.Since(began) != want {
				t.Errorf("wait %d ended after %v with a reply: %v, want %v and none", i, time.Since(began), ok, want)
			}
		}
	})
}

func TestInvalidReplyKeepsItsText(t *testing.T) {
	for body, isKept := range map[string]bool{`{"effect_id":"E1","error":"x"}`: true, "out of boxes": true, `{"effect_id":"E2","error":"x"}`: false} {
		a, _ := readReply(&nats.Msg{Data: []byte(body)}, "E1", DefaultMaxBody)
		if a.Sent != Lost || (string(a.Body) == body) != isKept {
			t.Errorf("%s: answer = %+v, want it lost, with its text kept: %v", body, a, isKept)
		}
	}
}
