package ledger

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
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

// unwritable is a writer whose log accepts no erasure.
type unwritable struct{ *Ledger }

func (u unwritable) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	if _, isRecord := c.(aggregate.RecordShred); isRecord {
		return Outcome{}, newUnavailableError("the log is away")
	}
	return u.Ledger.Do(ctx, who, c)
}

// failingStore is a payload store whose erasures fail.
type failingStore struct {
	payloadStore
	err error
}

func (s failingStore) Shred(context.Context, *aggregate.Effect, events.Actor, string) (bool, error) {
	return true, s.err
}

func TestShredSucceedsOnlyIfItHasErasedAndRecorded(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
	w.Do(w.Abandon(id))
	seq := w.State.Seq()
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
	shred := func(l decider, store payloadStore) *wire.Error {
		_, refusal := NewEndpoints(l, nil, nil, store, events.Dispatcher{}).shred(t.Context(), rehearsal.Operator, wire.EffectReasonRequest{EffectID: id})
		return refusal
	}
	for want, refusal := range map[string]*wire.Error{
		"has not recorded": shred(unwritable{l}, fullStore{}),
		"not finished":     shred(l, failingStore{err: sealed.ErrAway}),
		"was interrupted":  shred(l, failingStore{err: sealed.ErrInterrupted}),
		"nothing shows":    shred(l, failingStore{err: sealed.ErrUnproven}),
	} {
		if refusal == nil || !strings.Contains(refusal.Message, want) || l.State().Seq() != seq {
			t.Errorf("refusal = %v at entry %d, want %q and no entry after %d", refusal, l.State().Seq(), want, seq)
		}
	}
	if refusal := shred(l, fullStore{}); refusal != nil || l.State().Seq() != seq+1 {
		t.Errorf("refusal = %v at entry %d, want the erasure in entry %d", refusal, l.State().Seq(), seq+1)
	}
}

func TestShredOfADeletedPayloadIsNotRecordedAsItsErasure(t *testing.T) {
	for _, format := range []int{8, 9} {
		w := rehearsal.NewIn(format)
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
		w.Do(w.Abandon(id))
		var recorded events.Data
		l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
		e := NewEndpoints(recording{l, &recorded}, nil, nil, failingStore{err: sealed.ErrAlreadyDeleted}, events.Dispatcher{})
		_, refusal := e.shred(t.Context(), rehearsal.Operator, wire.EffectReasonRequest{EffectID: id})
		d, isRecorded := recorded.(events.PayloadShredded)
		if format == 8 && (isRecorded || refusal == nil || !strings.Contains(refusal.Message, "ledger upgrade")) {
			t.Errorf("format 8: refusal = %v and event = %v, want only a refusal that names the upgrade", refusal, recorded)
		}
		if format == 9 && (refusal != nil || !d.AlreadyDeleted) {
			t.Errorf("format 9: refusal = %v and event = %+v, want already_deleted", refusal, recorded)
		}
	}
}

// recording is a writer that keeps the last event of its commands.
type recording struct {
	*Ledger
	last *events.Data
}

func (r recording) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	o, err := r.Ledger.Do(ctx, who, c)
	for _, ev := range o.Events {
		*r.last = ev.Data
	}
	return o, err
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
