package clustertest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Two writers that share a log can delay each other, but they never disagree about the state. An
// effect that is submitted through both writers is admitted, claimed and sent only once, and no
// other effect is lost (specification sections 2, 7, 19).
func TestTwoWritersSendEachEffectOnce(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	r.Stop()
	x := r.SwitchToExternalServer()
	id := r.OpenHome().LedgerID()
	parties := []*testnode.SharedWriter{x.NewWriter(id, "a"), x.NewWriter(id, "b")}
	for i, p := range parties {
		p.StartDispatcher(t, fmt.Sprintf("dispatch-%d", i))
	}
	var won atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for i := range 64 {
		p := parties[i%2]
		group.Go(func() {
			<-begin
			o, err := p.Do(t.Context(), testnode.Producer.Actor(), aggregate.Admit{Caller: testnode.Producer,
				Request: wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")}})
			if err != nil || o.Refusal != nil {
				t.Errorf("error = %v, refusal = %v; want neither", err, o.Refusal)
			} else if e := o.State.Effect(held.EffectID); e.Admission == nil {
				t.Error("the outcome's state predates the admission")
			} else if !o.Repeat {
				won.Add(1)
			}
		})
		other := testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", fmt.Sprint(i), 5), true)
		group.Go(func() {
			<-begin
			if o, err := p.Do(t.Context(), testnode.Producer.Actor(), other); err != nil || o.Refusal != nil {
				t.Errorf("different request: error = %v, refusal = %v; want neither", err, o.Refusal)
			}
		})
		same := testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", fmt.Sprint(i/2), 5), true)
		group.Go(func() {
			<-begin
			if o, err := p.Do(t.Context(), testnode.Producer.Actor(), same); err != nil || o.Refusal != nil {
				t.Errorf("same request: error = %v, refusal = %v; want neither", err, o.Refusal)
			}
		})
	}
	close(begin)
	group.Wait()
	if won.Load() != 1 {
		t.Fatalf("%d admissions won", won.Load())
	}
	log := x.AttachLog(id)
	testnode.Eventually(t, "everything settles", func() bool {
		return testnode.CountEvents(testnode.ReadAll(t, log), events.TypeSettled, "") == 65
	})
	entries := testnode.ReadAll(t, log)
	state := testnode.FoldAndCheck(t, entries)
	state.EachEffect(func(e *aggregate.Effect) bool {
		for _, typ := range []events.Type{events.TypePrepared, events.TypeAdmitted, events.TypeDispatched, events.TypeSettled} {
			if n := testnode.CountEvents(entries, typ, e.ID); n != 1 {
				t.Errorf("effect %s: %d events %s", e.ID, n, typ)
			}
		}
		return true
	})
	s.CheckSends(t, 65)
	writers, claims := map[events.Incarnation]int{}, map[string]int{}
	for _, entry := range entries {
		writers[entry.Writer]++
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.Dispatched); ok {
				claims[d.Dispatcher.Node]++
			}
		}
	}
	t.Logf("entries per writer: %v; claims: %v", writers, claims)
	// Each writer's state matches the log.
	for _, p := range parties {
		testnode.MustDo(t, p.Ledger, testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", "0", 5), true))
		if got := p.State().Digest(); got != state.Digest() {
			t.Error("a writer's state is not the fold of the log")
		}
	}
}

// When two dispatchers claim an effect concurrently, exactly one succeeds.
func TestOnlyOneConcurrentClaimSucceeds(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	id := r.OpenHome().LedgerID()
	parties := []*testnode.SharedWriter{x.NewWriter(id, "a"), x.NewWriter(id, "b")}
	for n := range 16 {
		o := testnode.MustDo(t, parties[n%2].Ledger, testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", fmt.Sprint(n), 5), true))
		intent := o.State.Effect(o.EffectID).IntentSHA256()
		var won, known atomic.Int64
		var group sync.WaitGroup
		for i := range 8 {
			p := parties[i%2]
			group.Go(func() {
				c, err := p.Do(t.Context(), events.SystemActor, aggregate.ClaimEffect{EffectID: o.EffectID, IntentSHA256: intent, Dispatcher: p.Self,
					NonceSHA256: aggregate.DigestNonce(fmt.Sprint(i)), DeadlineMS: 60_000})
				switch {
				case err != nil:
					t.Error(err)
				case c.Claimed:
					won.Add(1)
				case c.Refusal != nil:
					// A claim is always checked against the latest state before it is refused.
					t.Errorf("claim refused with %v, want a win or a repeat", c.Refusal)
				default:
					known.Add(1)
				}
			})
		}
		group.Wait()
		if won.Load() != 1 || known.Load() != 7 {
			t.Fatalf("%d claims of effect %d won, %d saw it", won.Load(), n, known.Load())
		}
	}
	entries := testnode.ReadAll(t, x.AttachLog(id))
	if n := testnode.CountEvents(entries, events.TypeDispatched, ""); n != 16 {
		t.Fatalf("the log has %d claims, want 16", n)
	}
	testnode.FoldAndCheck(t, entries)
}

// A node works end to end with an external server.
func TestExternalServer(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	first := r.Submit("r", "embedded")
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	if ready := r.Node.Ready(); !ready.Trusted || ready.NATSURL != x.Server.ClientURL() {
		t.Fatalf("%+v", ready)
	}
	second := r.Submit("r", "external")
	testnode.WantSettled(t, second, events.OutcomeSucceeded)
	if second.Receipt.StoreFingerprint != first.Receipt.StoreFingerprint {
		t.Error("the store fingerprint changed")
	}
	// The node survives a restart of the server.
	x.Stop()
	x.Start()
	testnode.Eventually(t, "the node is back", func() bool {
		e, err := r.NewClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "after", 5), Wait: wire.WaitTerminal})
		return err == nil && e.State == wire.StateSettled
	})
	s.CheckSends(t, 3)
	r.CheckBudget(0, 15, 0)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
	r.Stop()
	x.Stop()
	r.Opts.NATSURL, r.Opts.NKeyFile = "", "" // back to the embedded server
	r.Start()
	testnode.WantSettled(t, r.Submit("r", "home"), events.OutcomeSucceeded)
	s.CheckSends(t, 4)
	r.Stop()
	testnode.CheckProjection(t, r)
}
