package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func testRequest(step string) Request {
	return Request{Task: "t", Run: "r", Step: step, Operation: "o", Payload: struct{}{}}
}

// fakeTransport is an in-memory transport for tests that use a fake clock.
type fakeTransport struct {
	servedFrom time.Time
	replies    func(*nats.Msg) []*nats.Msg
}

func (fakeTransport) IsClosed() bool    { return false }
func (fakeTransport) IsConnected() bool { return true }
func (fakeTransport) LastError() error  { return nil }

func (f fakeTransport) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error) {
	if time.Now().Before(f.servedFrom) {
		return nil, nats.ErrNoResponders
	}
	if replies := f.replies(m); len(replies) > 0 {
		return replies[0], nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// newFakeClient returns a client whose requests get a "no responders" error for the given duration,
// and are then handled by the callback.
func newFakeClient(noResponderFor time.Duration, replies func(*nats.Msg) []*nats.Msg) *Client {
	return &Client{tenant: "main", principal: "agent", calls: map[*call]struct{}{}, inFlight: make(chan struct{}, maxInFlight),
		link: fakeTransport{time.Now().Add(noResponderFor), replies}}
}

// newReplyMessages returns a reply message with the given body, or a refusal if the body describes
// an error.
func newReplyMessages(body string) []*nats.Msg {
	reply := &nats.Msg{Data: []byte(body), Header: nats.Header{}}
	if strings.HasPrefix(body, `{"error"`) {
		reply.Header.Set(wire.HeaderErrorCode, "500")
	}
	return []*nats.Msg{reply}
}

// The client does not resend a request if too little time remains for the reply to arrive before
// the deadline.
func TestNoResendNearDeadline(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		const patience = 2 * time.Second
		requests := 0
		c := newFakeClient(0, func(*nats.Msg) []*nats.Msg {
			requests++
			if requests == 1 {
				time.Sleep(patience - minResendTime)
			}
			return newReplyMessages(`{"error":{"code":"ledger_unavailable","message":"no node leads at present"}}`)
		})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if _, err := c.Do(ctx, testRequest("s")); !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNoAnswer) || requests != 1 {
			t.Errorf("%v, after %d requests", err, requests)
		}
	})
}

// The client keeps waiting until the caller's deadline. Its first request uses a short wait time,
// so that the caller finds out quickly if an approval is required.
func TestDoPollsUntilContextDeadline(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var waits []int64
		c := newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
			var r struct {
				TimeoutMS int64 `json:"timeout_ms"`
			}
			if err := json.Unmarshal(m.Data, &r); err != nil {
				t.Error(err)
			}
			waits = append(waits, r.TimeoutMS)
			if len(waits) == 6 {
				return newReplyMessages(`{"effect_id":"E","state":"settled","outcome":"succeeded","position":"7.0"}`)
			}
			return newReplyMessages(`{"error":{"code":"wait_timeout","message":"ask again","effect":{"effect_id":"E","state":"dispatched","position":"7.0"}}}`)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if r, err := c.Do(ctx, testRequest("s")); err != nil {
			t.Fatal(r, err)
		}
		if waits[0] != 2000 || waits[1] != 4000 || waits[2] != 8000 || waits[5] <= 13_500 || waits[5] > 14_500 {
			t.Errorf("waits %v", waits)
		}
	})
}

// Once the concurrency limit is reached, additional calls wait until an earlier call has finished.
func TestConcurrentCallsAreLimited(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		const callers = 3 * maxInFlight
		var requests atomic.Int64
		release := make(chan struct{}, callers)
		c := newFakeClient(0, func(*nats.Msg) []*nats.Msg {
			requests.Add(1)
			<-release
			return newReplyMessages(`{"effect_id":"E","state":"settled","outcome":"succeeded","position":"7.0"}`)
		})
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				r, err := c.Do(t.Context(), testRequest(fmt.Sprint(i)))
				if _, ok := r.(Settled); !ok {
					t.Errorf("result = %v, %v, want a settled effect", r, err)
				}
			})
		}
		for replies := range int64(callers) {
			synctest.Wait()
			if got, want := requests.Load(), min(replies+maxInFlight, callers); got != want {
				t.Errorf("requests after %d replies = %d, want %d", replies, got, want)
			}
			release <- struct{}{}
		}
		all.Wait()
	})
}

// revokedTransport is a connection whose key the server no longer accepts.
type revokedTransport struct{ fakeTransport }

func (revokedTransport) IsConnected() bool { return false }
func (revokedTransport) LastError() error  { return nats.ErrAuthorization }

func TestRequestBeforeRevocationMayHaveBeenProcessed(t *testing.T) {
	q := stepCall{client: &Client{link: revokedTransport{}}, verb: wire.EffectSubmit}
	if _, err := q.interpretReply(nil, fmt.Errorf("%w: %w", ErrNoAnswer, errConnectionLost)); err != nil || !q.maybeProcessed {
		t.Errorf("maybeProcessed = %v, %v, want true and no error", q.maybeProcessed, err)
	}
}
