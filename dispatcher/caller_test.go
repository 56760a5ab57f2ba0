package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	api "github.com/effectd/effectd/events/wire/endpoint"
)

// Invariant D1.
func TestCallIsGrantedOnlyWithAnAnchoredClaim(t *testing.T) {
	h := newHarness(t, "{name: note, version: 2, adapter: {kind: caller}}")
	var anchor func() error
	h.anchor = func(context.Context, uint64, events.Digest) error { return anchor() }
	d, _ := h.startDispatcher()
	for _, c := range []struct {
		name, secret string
		anchor       func() error
		want         bool
	}{
		{"the anchor fails", "a", func() error { return errors.New("no disk") }, false},
		{"it fails again for the repeat", "a", func() error { return errors.New("no disk") }, false},
		{"another secret", "b", func() error { return nil }, false},
		{"the anchor works", "a", func() error { return nil }, true},
		{"the deadline passes meanwhile", "a", func() error { h.advance(time.Minute); return nil }, false},
	} {
		begin := rehearsal.Submit(rehearsal.Producer, "note", "{}", wire.CallerRun("note"), "k")
		begin.NonceSHA256, anchor = aggregate.DigestNonce(c.secret), c.anchor
		if o, err := d.Grant(t.Context(), h.do(begin.Actor(), begin), c.secret); o.Claimed != c.want {
			t.Errorf("%s: granted = %v with the error %v, want %v", c.name, o.Claimed, err, c.want)
		}
	}
}

// A callHarness serves effect.begin, and can stall the dispatcher's consumer.
type callHarness struct {
	*harness
	eventlog.Deliveries
	dispatcher *Dispatcher
	begin      api.Serve
	stop       func()
	requests   context.Context // canceled by a stop, as in a node
	latest     *wire.Effect    // the last reply
	stalled    atomic.Pointer[chan struct{}]
}

func newCallHarness(t *testing.T, configure func(*harness)) *callHarness {
	h := &callHarness{harness: newHarness(t, "{name: note, version: 2, timeout: 1m, adapter: {kind: caller}}")}
	configure(h.harness)
	h.Deliveries = h.log.Follow("dispatch", h.ledger.State().Seq()+1)
	h.dispatcher = New(h.cfg, h.ledger, h.harness, h.spool)
	h.begin = ledger.NewEndpoints(h.ledger, nil, nil, nil, h.cfg.Self).ServeCalls(h.dispatcher)[wire.EffectBegin]
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = h.dispatcher.Run(ctx, h) })
	h.stop, h.requests = cancel, ctx
	h.onCleanup(func() { cancel(); running.Wait() })
	synctest.Wait()
	return h
}

func (h *callHarness) stall() (resume func()) {
	stalled := make(chan struct{})
	h.stalled.Store(&stalled)
	return func() { close(stalled) }
}

// Next implements [eventlog.Deliveries]. A stall holds an entry back, without losing it.
func (h *callHarness) Next(ctx context.Context) (events.Stored, error) {
	if stalled := h.stalled.Load(); stalled != nil {
		select {
		case <-*stalled:
		case <-ctx.Done():
			return events.Stored{}, ctx.Err()
		}
	}
	return h.Deliveries.Next(ctx)
}

// wantReply begins a call, and checks the reply's code and the effect's state. Without a code, the call must be granted.
func (h *callHarness) wantReply(key string, code wire.Code, state wire.State) *aggregate.Effect {
	h.Helper()
	body := events.CanonicalOf(wire.BeginRequest{Operation: "note", Key: key, TaskID: "t", Payload: events.Raw("{}"), Claim: string(events.DigestOf(key))})
	reply, refusal := h.begin(h.requests, api.Request{Caller: api.Caller(rehearsal.Producer), Verb: wire.EffectBegin, Body: body})
	h.latest, _ = reply.(*wire.Effect)
	isAsWanted := refusal != nil && refusal.Code == code
	if code == "" {
		isAsWanted = h.latest != nil && h.latest.Granted
	}
	if !isAsWanted {
		h.Errorf("%s: reply = %+v, %v, want %s", key, reply, refusal, cmp.Or(code, "a grant"))
	}
	synctest.Wait()
	s := h.ledger.State()
	e := s.Effect(s.LatestAttempt("main", wire.CallerRun("note"), wire.StepOfKey(key)))
	if e.State != state {
		h.Errorf("%s: state = %s, want %s", key, e.State, state)
	}
	return e
}

// callAndStall makes one call, and stalls the consumer once it has delivered that call's entry.
func (h *callHarness) callAndStall() (resume func()) {
	resume = h.stall()
	if e := h.wantReply("first", "", wire.StateDispatched); e.Claim.Position.Seq != e.Admission.Position.Seq {
		h.Errorf("the claim is in entry %d, want %d", e.Claim.Position.Seq, e.Admission.Position.Seq)
	}
	return resume
}

// Invariants D1 and W15.
func TestFusedCallWaitsForTheConsumer(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(*harness) {})
		resume := h.callAndStall()
		h.wantReply("fused", wire.CommitUnknown, wire.StateDispatched)
		h.wantReply("fused", wire.CommitUnknown, wire.StateDispatched)
		h.wantReply("later", wire.LedgerUnavailable, wire.StateAdmitted)
		resume()
		h.wantReply("fused", "", wire.StateDispatched)
		h.wantReply("later", "", wire.StateDispatched)
	})
}

func TestCallsStayUnclaimedWhileClaimsAreHeld(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(h *harness) { h.cfg.Held = func() string { return "no anchor" } })
		h.wantReply("held", wire.CapacityExhausted, wire.StateAdmitted)
	})
}

// A stop grants the calls that are already claimed, and claims no others.
func TestStopGrantsAFusedCall(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(*harness) {})
		resume := h.callAndStall()
		time.AfterFunc(deliveryTimeout/4, h.stop)
		time.AfterFunc(deliveryTimeout/2, resume)
		h.wantReply("fused", "", wire.StateDispatched)
		h.wantReply("later", wire.LedgerUnavailable, wire.StateAdmitted)
	})
}

func TestStopGrantsACallWhoseClaimIsInFlight(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(*harness) {})
		begin := rehearsal.Submit(rehearsal.Producer, "note", "{}", wire.CallerRun("note"), "key")
		begin.NonceSHA256 = aggregate.DigestNonce("secret")
		admitted := h.do(begin.Actor(), begin)
		h.log.Before = func(events.Stored) error {
			h.stop()
			time.Sleep(time.Second)
			return nil
		}
		if o, err := h.dispatcher.Grant(h.requests, admitted, "secret"); !o.Claimed {
			t.Errorf("granted = false with the error %v, want true", err)
		}
	})
}

// A function that starts late sends its first sign of life before the deadline.
func TestLateGrantAsksForEarlierSigns(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(*harness) {})
		for _, c := range []struct{ wait, want time.Duration }{{0, 30 * time.Second}, {15 * time.Second, 30 * time.Second}, {42 * time.Second, 2 * time.Second}} {
			h.advance(c.wait)
			h.wantReply("key", "", wire.StateDispatched)
			if got := h.latest.AliveAfterMS; got != c.want.Milliseconds() {
				t.Errorf("after another %v, alive_after_ms = %d, want %d", c.wait, got, c.want.Milliseconds())
			}
		}
	})
}

func TestCallWithADamagedAdmissionIsNotGranted(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newCallHarness(t, func(*harness) {})
		e := h.wantReply("key", "", wire.StateDispatched)
		e.Admission.Receipt.ReceiptID = "rc_other"
		h.wantReply("key", wire.CommitUnknown, wire.StateDispatched)
		if h.ledger.Distrusted() == "" {
			t.Error("the ledger is trusted, want it distrusted")
		}
	})
}
