package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

func queuedRequest(o events.OperationName, step, payload string) QueuedRequest {
	request := rehearsal.Submit(rehearsal.Producer, o, payload, "run", events.CausalID(step)).Request
	return QueuedRequest{Request: wire.SubmitRequest{PrepareRequest: request}, Since: rehearsal.Start.Add(time.Minute)}
}

func queuedCharge(step string) QueuedRequest {
	return queuedRequest("charge", step, `{"account":"a1","amount":5}`)
}

// preparedSteps returns the steps that each entry after `seq` prepares.
func preparedSteps(t *testing.T, log *eventlog.Memory, seq uint64) (entries []string) {
	t.Helper()
	stored, err := log.Read(t.Context(), seq+1, 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range stored {
		steps := ""
		for _, ev := range entry.Events {
			if ev.Type == events.TypePrepared {
				steps += string(ev.CausalID)
			}
		}
		entries = append(entries, steps)
	}
	return entries
}

// Invariant W13.
func TestSequenceEndsAtFirstRequestThatIsNotAccepted(t *testing.T) {
	withRetry, otherTask := queuedCharge("x"), queuedCharge("x")
	withRetry.Request.Retry, otherTask.Request.TaskID = true, "missing"
	for name, c := range map[string]struct {
		third    QueuedRequest
		accepted int
		code     wire.Code
		entry    string
	}{
		"all are accepted":          {queuedCharge("x"), 4, "", "abxd"},
		"denied without an event":   {otherTask, 2, wire.UnknownTask, "ab"},
		"denied by the policy":      {queuedRequest("charge", "x", `{"account":"forbidden","amount":5}`), 2, wire.PolicyDenied, "abx"},
		"an invalid payload":        {queuedRequest("charge", "x", `{"account":7}`), 2, wire.InputSchemaViolation, "ab"},
		"must wait":                 {queuedRequest("note", "x", `{"account":"a1"}`), 2, wire.Paused, "ab"},
		"refused before the writer": {withRetry, 2, "", "ab"},
		"a repeated step":           {queuedCharge("a"), 2, "", "ab"},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			if d := w.Do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}, Reason: "test"}); d.Refusal != nil {
				t.Fatal(d.Refusal)
			}
			log := newMemoryLog(t, w)
			e := NewEndpoints(runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, w.State)), nil, nil, nil, events.Dispatcher{})
			accepted, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, []QueuedRequest{queuedCharge("a"), queuedCharge("b"), c.third, queuedCharge("d")})
			var code wire.Code
			if refusal != nil {
				code = refusal.Code
			}
			if entries := preparedSteps(t, log, w.State.Seq()); accepted != c.accepted || code != c.code || !slices.Equal(entries, []string{c.entry}) {
				t.Errorf("accepted %d, then %v, in the entries %q; want %d, then %q, in the one entry %q", accepted, refusal, entries, c.accepted, c.code, c.entry)
			}
		})
	}
}

func TestSequenceEndsWhereTheEntryIsFull(t *testing.T) {
	w := rehearsal.New()
	log := newMemoryLog(t, w)
	l := newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, w.State)
	l.cfg.MaxEvents = 7 // a request emits three events, and may need four
	e := NewEndpoints(runWriter(t, l), nil, nil, nil, events.Dispatcher{})
	accepted, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, []QueuedRequest{queuedCharge("a"), queuedCharge("b"), queuedCharge("c")})
	if entries := preparedSteps(t, log, w.State.Seq()); accepted != 2 || refusal != nil || !slices.Equal(entries, []string{"ab"}) {
		t.Errorf("accepted %d, then %v, in the entries %q; want 2 in one entry", accepted, refusal, entries)
	}
}

// An entry that the log refuses accepts none of its requests, and denies none for the size of the others.
func TestFailedSequenceAcceptsNothing(t *testing.T) {
	for failure, want := range map[error][]string{eventlog.ErrUnavailable: nil, eventlog.ErrTooLarge: {"a"}} {
		w := rehearsal.New()
		log := newMemoryLog(t, w)
		log.Before = func(entry events.Stored) error {
			if len(entry.Events) > 3 {
				return failure
			}
			return nil
		}
		e := NewEndpoints(runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, w.State)), nil, nil, nil, events.Dispatcher{})
		accepted, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, []QueuedRequest{queuedCharge("a"), queuedCharge("b")})
		isRefused := errors.Is(failure, eventlog.ErrUnavailable)
		if entries := preparedSteps(t, log, w.State.Seq()); accepted != len(want) || (refusal != nil) != isRefused || !slices.Equal(entries, want) {
			t.Errorf("%v: accepted %d, then %v, in the entries %q; want %q", failure, accepted, refusal, entries, want)
		}
	}
}

// Metrics, traces and warnings depend on seeing every request of a sequence.
func TestEachDecisionOfSequenceIsObserved(t *testing.T) {
	w := rehearsal.New()
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State))
	request := func(step events.CausalID, account string) aggregate.Prepare {
		return rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"`+account+`","amount":5}`, "run", step)
	}
	c := sequence{request("a", "a1"), []aggregate.Prepare{request("b", "a1"), request("c", "forbidden"), request("d", "a1")}}
	o, err := l.Do(t.Context(), rehearsal.Producer.Actor(), c)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	o.EachDecision(c, func(c aggregate.Command, o Outcome) {
		e := o.State.Effect(o.EffectID)
		got = append(got, fmt.Sprint(*c.(aggregate.Prepare).Request.CausalID, e.FirstCausalID(), e.State))
	})
	if want := []string{"aaadmitted", "bbadmitted", "ccrefused"}; !slices.Equal(got, want) {
		t.Errorf("decisions = %q, want %q", got, want)
	}
}

// recordingPayloads records the steps whose payloads are stored.
type recordingPayloads struct {
	payloadStore
	mu     sync.Mutex
	stored []string
}

func (p *recordingPayloads) Seal(_ context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error) {
	sealing := rehearsal.Sealing(&c.Request)
	sealing.Stored = c.Sealing.PayloadSHA256 != ""
	if sealing.Stored {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stored = append(p.stored, string(*c.Request.CausalID))
	}
	return sealing, nil
}

// Storing the payload of a repeated request would bring it back after it was shredded.
func TestProtectedRequestsShareAnEntryAndRepeatsStoreNothing(t *testing.T) {
	w, payloads := rehearsal.LetterWorld(), &recordingPayloads{}
	log := newMemoryLog(t, w)
	e := NewEndpoints(runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, w.State)), nil, nil, payloads, events.Dispatcher{})
	for _, steps := range []string{"ab", "bcad"} {
		var requests []QueuedRequest
		for _, step := range steps {
			requests = append(requests, queuedRequest("letter", string(step), fmt.Sprintf(`{"to":"anna","text":"%c"}`, step)))
		}
		if accepted, refusal := e.AcceptInOrder(t.Context(), rehearsal.Producer, requests); accepted != len(requests) {
			t.Fatalf("accepted %d, then %v; want %d", accepted, refusal, len(requests))
		}
	}
	slices.Sort(payloads.stored)
	if entries := preparedSteps(t, log, w.State.Seq()); !slices.Equal(entries, []string{"ab", "cd"}) || !slices.Equal(payloads.stored, []string{"a", "b", "c", "d"}) {
		t.Errorf("entries %q, stored %q; want ab and cd, and each payload stored once", entries, payloads.stored)
	}
}
