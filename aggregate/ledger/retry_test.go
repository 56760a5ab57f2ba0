package ledger

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// setUpRetryableStep returns a simulated ledger in which the step "pay" can be retried, along with
// a request that retries the step.
func setUpRetryableStep() (*rehearsal.World, wire.SubmitRequest) {
	w := rehearsal.New()
	submit := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")
	w.Do(w.Abandon(w.Do(submit).EffectID))
	return w, wire.SubmitRequest{PrepareRequest: submit.Request, Retry: true}
}

// watcherFunc adapts a function to the watcher interface.
type watcherFunc func(seen *wire.Effect) *wire.Effect

func (f watcherFunc) Await(_ context.Context, seen *wire.Effect, _ func(*wire.Effect) bool) (*wire.Effect, error) {
	return f(seen), nil
}

// If an effect becomes permitted while its submit request is waiting, the endpoint sends the
// request to the writer again in order to admit the effect. The attempt might have ended with a
// retryable outcome by then, but the same request must not create a second attempt.
func TestOneRequestCreatesOneAttempt(t *testing.T) {
	w, request := setUpRetryableStep()
	request.Wait = wire.WaitTerminal
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
	ends := watcherFunc(func(seen *wire.Effect) *wire.Effect {
		abandon := aggregate.Abandon{EffectID: seen.EffectID, IntentSHA256: seen.IntentSHA256}
		if _, err := l.Do(t.Context(), events.SystemActor, abandon); err != nil {
			t.Error(err)
		}
		return &wire.Effect{EffectID: seen.EffectID, State: wire.StatePermitted}
	})
	reply, refusal := NewEndpoints(l, ends, nil, nil, events.Dispatcher{}).submit(t.Context(), rehearsal.Producer, request)
	if refusal != nil {
		t.Fatal(refusal)
	}
	if v := reply.(*wire.Effect); v.RetryNumber != 2 || !v.Retryable || l.State().EffectCount() != 2 {
		t.Errorf("%d effects exist, and the reply is %+v", l.State().EffectCount(), v)
	}
}

func TestQueuedRetryNeedsRetryOf(t *testing.T) {
	w, request := setUpRetryableStep()
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
	e := NewEndpoints(l, nil, nil, nil, events.Dispatcher{})
	_, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, []QueuedRequest{{Request: request, Since: w.At}})
	if refusal == nil || refusal.Code != wire.InvalidRequest || refusal.Field != "retry" || !strings.Contains(refusal.Message, `"retry_of"`) {
		t.Errorf("refusal = %v, want invalid_request that names retry_of", refusal)
	}
	if n := l.State().EffectCount(); n != 1 {
		t.Fatalf("effects after the denial = %d, want 1", n)
	}
	request.RetryOf = l.State().LatestAttempt(rehearsal.Producer.Tenant, "run", "pay")
	if _, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, []QueuedRequest{{Request: request, Since: w.At}}); refusal != nil || l.State().EffectCount() != 2 {
		t.Errorf("got %v and %d effects, want a second attempt", refusal, l.State().EffectCount())
	}
}

// A retry creates a new effect, so it requires free space in the log. Repeating an earlier request
// does not require any space.
func TestRetryRequiresFreeSpace(t *testing.T) {
	for name, fill := range map[string]func(*Config){
		"disk": func(c *Config) { c.Full = func() string { return "the disk is full" } },
		"log":  func(c *Config) { c.Capacity = func() Capacity { return Capacity{Free: spareBytes} } },
	} {
		t.Run(name, func(t *testing.T) {
			w, request := setUpRetryableStep()
			l := newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State)
			fill(&l.cfg)
			e := NewEndpoints(runWriter(t, l), nil, nil, nil, events.Dispatcher{})
			if _, refusal := e.submit(t.Context(), rehearsal.Producer, request); refusal == nil || refusal.Code != wire.CapacityExhausted {
				t.Errorf("the retry returned %v", refusal)
			}
			request.Retry = false
			if _, refusal := e.submit(t.Context(), rehearsal.Producer, request); refusal != nil {
				t.Errorf("the repeat returned %v", refusal)
			}
		})
	}
}
