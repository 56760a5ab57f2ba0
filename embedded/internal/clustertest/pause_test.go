package clustertest

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If a process is suspended in the middle of a send until its claim expires, it does not resend the
// request when it resumes. The effect either becomes unknown or is settled by a response that
// arrived while the process was suspended (specification section 8, and its non-goals).
func TestSuspendedProcessDoesNotResend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	// The timeout must also cover claiming the effect and writing the anchor.
	const timeout = 2 * time.Second
	for name, answered := range map[string]bool{"response during the pause": true, "no response": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			r := testnode.New(t, s, "timeout: 60s", "timeout: 2s")
			r.WriteFile("operations/patient.yaml", strings.NewReplacer("name: charge", "name: patient", "URL", s.URL).Replace(testnode.ChargeContract))
			r.Start()
			r.OpenTask("shop", 1000)
			r.Stop()
			p := r.Serve()
			producer, operator := p.ConnectAsUser(t, r, "producer"), p.ConnectAsUser(t, r, "operator")
			arrived, unblock := s.HoldResponses()
			e := submitUntilSent(t, producer, arrived)
			if err := p.Process.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			if answered {
				close(unblock)
			}
			<-time.After(timeout + aggregate.Grace + timeout) // wait until the claim has expired
			if err := p.Process.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			after, err := operator.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			if after.State != wire.StateUnknown && !(answered && after.Outcome == events.OutcomeSucceeded) {
				t.Fatal(testnode.FormatEffect(after))
			}
			t.Log(after.State, after.Unknown, after.Late)
			s.SetHandler(nil)
			request := testnode.NewChargeRequest("r", "next", 5)
			request.Operation = "patient"
			next, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			testnode.WantSettled(t, next, events.OutcomeSucceeded)
			s.CheckSends(t, 2)
			settled, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
			if err != nil {
				t.Fatal(err)
			}
			testnode.WantSettled(t, settled, events.OutcomeSucceeded)
			p.Terminate(t)
			s.CheckSends(t, 2)
			entries := r.ReadStoredLog()
			if n := testnode.CountEvents(entries, events.TypeDispatched, e.EffectID); n != 1 {
				t.Fatalf("%d claims", n)
			}
			testnode.FoldAndCheck(t, entries)
		})
	}
}

// submitUntilSent submits charges until one of them reaches the service. The charges have a short
// timeout, so this may take several tries on a slow machine.
func submitUntilSent(t testing.TB, producer *client.Client, arrived <-chan string) (e wire.Effect) {
	t.Helper()
	done := true
	testnode.Eventually(t, "a send arrives", func() bool {
		if done {
			e = testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, string(testnode.NewIncarnation())))
		}
		select {
		case <-arrived:
			return true
		default:
		}
		now, err := producer.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID})
		done = err == nil && now.State.Terminal()
		return false
	})
	return e
}

// signal sends a signal to the process.
func signal(t testing.TB, p *testnode.Process, what syscall.Signal) {
	t.Helper()
	if err := p.Process.Signal(what); err != nil {
		t.Fatal(err)
	}
}

// awaitState waits until any node reports the effect in the given state.
func awaitState(t testing.TB, c *client.Client, id events.EffectID, want wire.State) (e wire.Effect) {
	t.Helper()
	testnode.Eventually(t, fmt.Sprintf("the effect is %s", want), func() bool {
		// Use a timeout, because the request may go to the paused node.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var err error
		e, err = c.Get(ctx, wire.GetRequest{EffectID: id})
		return err == nil && e.State == want
	})
	return e
}

// reconcileUntilReply retries a reconciliation until it gets a reply or the `enough` channel is
// closed. Retries are needed because a request may go to the paused node.
func reconcileUntilReply(t testing.TB, c *client.Client, id events.EffectID, enough <-chan struct{}) (e wire.Effect) {
	t.Helper()
	testnode.Eventually(t, "a reconciliation gets a reply", func() bool {
		select {
		case <-enough:
			return true
		default:
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var err error
		e, err = c.Reconcile(ctx, wire.ReconcileRequest{EffectID: id})
		return err == nil
	})
	return e
}

// A process is suspended after it has claimed an effect but before it has sent any data, and
// another node marks the claim as lost. As long as the process could still resume and send, a "not
// found" response from the service proves nothing.
//
// When the process does resume, it must skip the request and report that the effect was not sent
// (specification sections 8, 9, and its non-goals).
func TestProcessSuspendedPastClaimExpiryDoesNotSend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "timeout: 60s", "timeout: 2s", "reconcile:\n", testnode.ConclusiveNotFoundEdit)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.FailoverTimeout = 0
	proxy := testkit.StartProxy(t, x.Server.Addr().String(), 0)
	reached := proxy.Arm(testkit.HoldReplies, `"type":"dispatched"`)
	p := r.Serve("--nats", "nats://"+proxy.Address, "--nkey", x.KeyFile)
	producer, operator := testnode.Dial(t, x.Server.ClientURL(), r.Dir, "producer"), testnode.Dial(t, x.Server.ClientURL(), r.Dir, "operator")
	e := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "c"))
	log := x.AttachLog(r.OpenHome().LedgerID())
	testnode.Receive(t, "it is claimed", reached)
	testnode.Eventually(t, "the claim is in the log", func() bool {
		return testnode.CountEvents(testnode.ReadAll(t, log), events.TypeDispatched, e.EffectID) == 1
	})
	signal(t, p, syscall.SIGSTOP)
	x.Join(r)
	testnode.WantUnknown(t, awaitState(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	testnode.WantUnknown(t, reconcileUntilReply(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	proxy.Restore()
	signal(t, p, syscall.SIGCONT)
	after := awaitState(t, operator, e.EffectID, wire.StateSettled)
	testnode.WantSettled(t, after, events.OutcomeNoEffect)
	if !after.Late || after.Reason != events.ReasonNotSent {
		t.Errorf("effect = %s, want a late result with the reason not_sent", testnode.FormatEffect(after))
	}
	s.CheckSends(t, 0)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, log))
}

// A process is suspended after it has received the service's response. When the process resumes,
// its result settles the effect and is marked as late. The result takes precedence over a
// reconciliation attempt that is still running, and nothing is sent again (specification sections
// 5, 8, 9).
func TestSuspendedProcessReportsLateResult(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "reconcile:\n", testnode.ConclusiveNotFoundEdit)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.FailoverTimeout = 0
	proxy := testkit.StartProxy(t, x.Server.Addr().String(), 0)
	reached := proxy.Arm(testkit.HoldRequests, `"type":"settled"`)
	p := r.Serve("--nats", "nats://"+proxy.Address, "--nkey", x.KeyFile)
	producer, operator := testnode.Dial(t, x.Server.ClientURL(), r.Dir, "producer"), testnode.Dial(t, x.Server.ClientURL(), r.Dir, "operator")
	e := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "c"))
	log := x.AttachLog(r.OpenHome().LedgerID())
	testnode.Receive(t, "its result is reported", reached)
	signal(t, p, syscall.SIGSTOP)
	skip := testnode.UseSkippingClock(&r.Opts)
	x.Join(r)
	skip(time.Minute + aggregate.Grace) // the claim expires
	testnode.WantUnknown(t, awaitState(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	s.HideCharges()
	testnode.WantUnknown(t, reconcileUntilReply(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	observed := s.MakeQueriesHang()
	asked, enough := make(chan struct{}), make(chan struct{})
	go func() { defer close(asked); reconcileUntilReply(t, operator, e.EffectID, enough) }()
	testnode.Receive(t, "the service is queried again", observed)
	close(enough)
	proxy.Restore()
	signal(t, p, syscall.SIGCONT)
	after := awaitState(t, operator, e.EffectID, wire.StateSettled)
	testnode.WantSettled(t, after, events.OutcomeSucceeded)
	if last := after.Attempts[len(after.Attempts)-1]; !after.Late || last.Result != events.AttemptSuperseded {
		t.Error(testnode.FormatEffect(after))
	}
	s.CloseClientConnections() // abort the pending query
	<-asked
	if again := awaitState(t, operator, e.EffectID, wire.StateSettled); again.Outcome != events.OutcomeSucceeded || len(again.Contradicted) > 0 {
		t.Error(testnode.FormatEffect(again))
	}
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, log))
}
