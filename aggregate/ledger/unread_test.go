package ledger

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// failingSnapshot is a snapshot whose reads all fail.
type failingSnapshot struct{ aggregate.Head }

func (f failingSnapshot) At() (uint64, events.Digest) { return f.Seq, f.SHA256 }

func (failingSnapshot) Record(aggregate.Key) ([]byte, error) {
	return nil, errors.New("the disk is gone")
}

func (failingSnapshot) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) {
	return nil, errors.New("the disk is gone")
}

// Neither the writer nor the endpoints treat an unreadable record as absent.
func TestUnreadableRecordIsNotTreatedAsAbsent(t *testing.T) {
	w := rehearsal.New()
	submit := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1")
	id := w.Do(submit).EffectID
	w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id})
	evicted := w.State.Branch()
	evicted.Evict(failingSnapshot{evicted.Head()}, 0)
	l := newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), evicted)
	l.cfg.Full = func() string { return "the disk is full" }
	runWriter(t, l)
	e := NewEndpoints(l, nil, nil, nil, events.Dispatcher{})
	_, submitErr := e.submit(t.Context(), rehearsal.Producer, wire.SubmitRequest{PrepareRequest: submit.Request})
	_, shred := e.shred(t.Context(), rehearsal.Operator, wire.EffectReasonRequest{EffectID: id})
	_, err := l.Do(t.Context(), rehearsal.Producer.Actor(), submit)
	var decided *wire.Error
	errors.As(err, &decided)
	for name, refusal := range map[string]*wire.Error{"submit": submitErr, "shred": shred, "the writer": decided} {
		if refusal == nil || refusal.Code != wire.LedgerUnavailable {
			t.Errorf("%s: %v", name, refusal)
		}
	}
	if l.State().Seq() != w.State.Seq() {
		t.Error("something was written")
	}
}

// flakySnapshot is a snapshot that fails after a number of reads.
type flakySnapshot struct {
	of   *aggregate.State
	left *atomic.Int64
}

func (f flakySnapshot) At() (uint64, events.Digest) { return f.of.Seq(), f.of.Head().SHA256 }

func (f flakySnapshot) Record(k aggregate.Key) ([]byte, error) {
	if f.left.Add(-1) < 0 {
		return nil, errors.New("the disk is gone")
	}
	if k.Kind == aggregate.KindName {
		name := strings.Split(k.ID, "\x00")
		if c := f.of.Causal(events.Tenant(name[0]), events.RunID(name[1]), events.CausalID(name[2])); c != nil {
			return []byte(c.EffectID), nil
		}
		return nil, nil
	}
	value, _ := f.of.Record(k)
	return value, nil
}

func (flakySnapshot) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) { return nil, nil }

// If the store fails while a command is being decided or while its reply is being built, the caller
// receives `ledger_unavailable` or `commit_unknown`. If the store keeps working, the caller
// receives the result of the decision.
func TestStoreFailureBeforeReplyIsReported(t *testing.T) {
	w := rehearsal.New()
	submit := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1")
	id := w.Do(submit).EffectID
	w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id})
	w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run", Reason: "over"})
	w.Do(w.OpenTask(rehearsal.Operator, "brief", "", events.Amounts{"usd_cents": 5}, rehearsal.Producer))
	w.Do(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "brief", Reason: "over"})
	for name, repeat := range map[string]func(*Endpoints) (any, *wire.Error){
		"prepare": func(e *Endpoints) (any, *wire.Error) {
			return e.prepare(t.Context(), rehearsal.Producer, submit.Request)
		},
		"submit": func(e *Endpoints) (any, *wire.Error) {
			return e.submit(t.Context(), rehearsal.Producer, wire.SubmitRequest{PrepareRequest: submit.Request})
		},
		"withdraw": func(e *Endpoints) (any, *wire.Error) {
			return e.withdraw(t.Context(), rehearsal.Producer, wire.EffectReasonRequest{EffectID: id})
		},
		"run.cancel": func(e *Endpoints) (any, *wire.Error) {
			return e.cancelRun(t.Context(), rehearsal.Producer, wire.RunRequest{RunID: "run", Reason: "over"})
		},
		"task.close": func(e *Endpoints) (any, *wire.Error) {
			return e.closeTask(t.Context(), rehearsal.Operator, wire.TaskCloseRequest{TaskID: "brief", Reason: "over"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			lost := 0
			for reads := int64(0); ; reads++ {
				left := &atomic.Int64{}
				left.Store(1 << 20)
				evicted := w.State.Branch()
				evicted.Evict(flakySnapshot{w.State, left}, 0)
				l := newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), evicted)
				runWriter(t, l)
				left.Store(reads)
				reply, refusal := repeat(NewEndpoints(l, nil, nil, nil, events.Dispatcher{}))
				if left.Load() >= 0 {
					if refusal != nil && refusal.Effect == nil {
						t.Errorf("with a store that works: %v", refusal)
					}
					break
				}
				if refusal != nil && refusal.Code == wire.CommitUnknown {
					lost++
				}
				if refusal == nil || refusal.Code != wire.LedgerUnavailable && refusal.Code != wire.CommitUnknown {
					t.Errorf("store fails after %d reads: %v, %v", reads, reply, refusal)
				}
			}
			if lost == 0 {
				t.Error("the store never failed between the decision and the reply, so the test is ineffective")
			}
		})
	}
}
