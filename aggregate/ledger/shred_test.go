package ledger

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// unacknowledged is a writer whose published state lacks the latest entries.
type unacknowledged struct {
	*Ledger
	published *aggregate.State
}

func (u unacknowledged) State() *aggregate.State { return u.published }

// fullStore is a payload store that has something to shred for every effect.
type fullStore struct{ payloadStore }

func (fullStore) Shred(context.Context, *aggregate.Effect, events.Actor, string) (bool, error) {
	return true, nil
}

// stalled is a writer whose log accepts no entry until the channel is closed.
type stalled struct {
	*Ledger
	resumed chan struct{}
}

func (s stalled) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	if _, isRecord := c.(aggregate.RecordShred); isRecord {
		<-s.resumed
	}
	return s.Ledger.Do(ctx, who, c)
}

func TestShredDoesNotWaitForTheLog(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w := rehearsal.New()
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
		w.Do(w.Abandon(id))
		seq := w.State.Seq()
		l := stalled{runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State)), make(chan struct{})}
		e := NewEndpoints(l, nil, nil, fullStore{}, events.Dispatcher{})
		if _, refusal := e.shred(t.Context(), rehearsal.Operator, wire.EffectReasonRequest{EffectID: id}); refusal != nil {
			t.Errorf("shred: %v, want it to succeed", refusal)
		}
		close(l.resumed)
		synctest.Wait()
		if got := l.State().Seq(); got != seq+1 {
			t.Errorf("the log ends at entry %d, want the erasure in entry %d", got, seq+1)
		}
	})
}

// A caller can learn from the projection that an effect has finished before the writer has
// published the entry that says so.
func TestShredSeesWhatTheCallerWasTold(t *testing.T) {
	w := rehearsal.New()
	before := w.State
	w.State = before.Branch()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
	w.Do(w.Abandon(id))
	if before.Effect(id) != nil {
		t.Fatal("the earlier state has the effect, want it to lag behind")
	}
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
	e := NewEndpoints(unacknowledged{l, before}, nil, nil, fullStore{}, events.Dispatcher{})
	if _, refusal := e.shred(t.Context(), rehearsal.Operator, wire.EffectReasonRequest{EffectID: id}); refusal != nil {
		t.Errorf("shred: %v, want it to succeed", refusal)
	}
}
