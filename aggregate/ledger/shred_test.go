package ledger

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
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
