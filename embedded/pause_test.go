package embedded_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If a process is suspended in the middle of a send until its claim expires, it does not resend the
// request when it resumes. The effect either becomes unknown or is settled by a response that
// arrived while the process was suspended (specification sections 8, 22).
func TestSuspendedProcessDoesNotResend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	// The timeout must also cover claiming the effect and writing the anchor.
	const timeout = 2 * time.Second
	for name, answered := range map[string]bool{"response during the pause": true, "no response": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			r := newFixture(t, s, "timeout: 60s", "timeout: 2s")
			r.writeFile("operations/patient.yaml", strings.NewReplacer("name: charge", "name: patient", "URL", s.URL).Replace(chargeContract))
			r.start()
			r.openTask("shop", 1000)
			r.stop()
			p := r.serve()
			producer, operator := p.connectAsUser(t, r, "producer"), p.connectAsUser(t, r, "operator")
			arrived, unblock := s.holdResponses()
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
			after, err := operator.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			if after.State != wire.StateUnknown && !(answered && after.Outcome == events.OutcomeSucceeded) {
				t.Fatal(formatEffect(after))
			}
			t.Log(after.State, after.Unknown, after.Late)
			s.setHandler(nil)
			request := newChargeRequest("r", "next", 5)
			request.Operation = "patient"
			next, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			wantSettled(t, next, events.OutcomeSucceeded)
			s.checkSends(t, 2)
			settled, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
			if err != nil {
				t.Fatal(err)
			}
			wantSettled(t, settled, events.OutcomeSucceeded)
			p.terminate(t)
			s.checkSends(t, 2)
			entries := r.readStoredLog()
			if n := countEvents(entries, events.TypeDispatched, e.EffectID); n != 1 {
				t.Fatalf("%d claims", n)
			}
			foldAndCheck(t, entries)
		})
	}
}

// submitUntilSent submits charges until one of them reaches the service. The charges have a short
// timeout, so this may take several tries on a slow machine.
func submitUntilSent(t testing.TB, producer *client.Client, arrived <-chan string) (e wire.Effect) {
	t.Helper()
	done := true
	eventually(t, "a send arrives", func() bool {
		if done {
			e = retryAcrossFailover(t, newSubmitCall(producer, string(newIncarnation())))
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

// A stallProxy sits between a client and the NATS server. Once the client has sent a trigger
// string, the proxy holds back either that request or the server's replies until the test releases
// them.
type stallProxy struct {
	listener     net.Listener
	trigger      []byte
	stallReplies bool          // if true, block the replies instead of the request
	reached      chan struct{} // closed when the trigger is seen
	release      chan struct{}
	free         func() // closes the release channel at most once
	wg           sync.WaitGroup
	mu           sync.Mutex
}

func newStallProxy(t *testing.T, server, trigger string, answers bool) *stallProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &stallProxy{listener: l, trigger: []byte(trigger), stallReplies: answers, reached: make(chan struct{}), release: make(chan struct{})}
	s.free = sync.OnceFunc(func() { close(s.release) })
	s.wg.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", server)
			if err != nil {
				from.Close()
				continue
			}
			s.forward(from, to)
		}
	})
	t.Cleanup(func() {
		l.Close()
		s.free()
		s.wg.Wait() // wait for all connections to close
	})
	return s
}

// forward relays traffic in both directions for one connection. The trigger stalls only the first
// connection on which it appears.
func (s *stallProxy) forward(ledger, server net.Conn) {
	triggered := false
	var mu sync.Mutex
	s.wg.Go(func() {
		copyFiltered(server, ledger, func(b []byte) []byte {
			if bytes.Contains(b, s.trigger) && s.markTriggered() {
				mu.Lock()
				triggered = true
				mu.Unlock()
				if !s.stallReplies {
					<-s.release
				}
			}
			return b
		})
	})
	s.wg.Go(func() {
		copyFiltered(ledger, server, func(b []byte) []byte {
			mu.Lock()
			still := triggered && s.stallReplies
			mu.Unlock()
			if still {
				<-s.release
			}
			return b
		})
	})
}

// markTriggered records that the trigger has been seen, and reports whether this is the first time.
func (s *stallProxy) markTriggered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.reached:
		return false
	default:
		close(s.reached)
		return true
	}
}

func (s *stallProxy) url() string { return "nats://" + s.listener.Addr().String() }

// signal sends a signal to the process.
func (p *process) signal(t testing.TB, what syscall.Signal) {
	t.Helper()
	if err := p.Process.Signal(what); err != nil {
		t.Fatal(err)
	}
}

// awaitState waits until any node reports the effect in the given state.
func awaitState(t testing.TB, c *client.Client, id events.EffectID, want wire.State) (e wire.Effect) {
	t.Helper()
	eventually(t, fmt.Sprintf("the effect is %s", want), func() bool {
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
	eventually(t, "a reconciliation gets a reply", func() bool {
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

// conclusiveNotFoundEdit is a contract edit that makes a "not found" response conclusive, without a
// settling window.
const conclusiveNotFoundEdit = "reconcile:\n  not_found_is_conclusive: true\n"

// A process is suspended after it has claimed an effect but before it has sent any data, and
// another node marks the claim as lost. As long as the process could still resume and send, a "not
// found" response from the service proves nothing.
//
// When the process does resume, it must skip the request and report that the effect was not sent
// (specification sections 8, 9, 22).
func TestProcessSuspendedPastClaimExpiryDoesNotSend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, "timeout: 60s", "timeout: 2s", "reconcile:\n", conclusiveNotFoundEdit)
	r.stop()
	x := r.switchToExternalServer()
	r.opts.FailoverTimeout = 0
	proxy := newStallProxy(t, x.server.Addr().String(), `"type":"dispatched"`, true)
	p := r.serve("--nats", proxy.url(), "--nkey", x.keyFile)
	// Kill the process first, because the proxy's cleanup waits for its connections to close.
	t.Cleanup(p.kill)
	producer, operator := dial(t, x.server.ClientURL(), r.dir, "producer"), dial(t, x.server.ClientURL(), r.dir, "operator")
	e := retryAcrossFailover(t, newSubmitCall(producer, "c"))
	log := x.attachLog(r.openHome().LedgerID())
	receive(t, "it is claimed", proxy.reached)
	eventually(t, "the claim is in the log", func() bool { return countEvents(readAll(t, log), events.TypeDispatched, e.EffectID) == 1 })
	p.signal(t, syscall.SIGSTOP)
	x.join(r)
	wantUnknown(t, awaitState(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	wantUnknown(t, reconcileUntilReply(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	proxy.free()
	p.signal(t, syscall.SIGCONT)
	after := awaitState(t, operator, e.EffectID, wire.StateSettled)
	wantSettled(t, after, events.OutcomeNoEffect)
	if !after.Late || after.Reason != events.ReasonNotSent {
		t.Errorf("effect = %s, want a late result with the reason not_sent", formatEffect(after))
	}
	s.checkSends(t, 0)
	foldAndCheck(t, readAll(t, log))
}

// A process is suspended after it has received the service's response. When the process resumes,
// its result settles the effect and is marked as late. The result takes precedence over a
// reconciliation attempt that is still running, and nothing is sent again (specification sections
// 5, 8, 9).
func TestSuspendedProcessReportsLateResult(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, "reconcile:\n", conclusiveNotFoundEdit)
	r.stop()
	x := r.switchToExternalServer()
	r.opts.FailoverTimeout = 0
	proxy := newStallProxy(t, x.server.Addr().String(), `"type":"settled"`, false)
	p := r.serve("--nats", proxy.url(), "--nkey", x.keyFile)
	t.Cleanup(p.kill)
	producer, operator := dial(t, x.server.ClientURL(), r.dir, "producer"), dial(t, x.server.ClientURL(), r.dir, "operator")
	e := retryAcrossFailover(t, newSubmitCall(producer, "c"))
	log := x.attachLog(r.openHome().LedgerID())
	receive(t, "its result is reported", proxy.reached)
	p.signal(t, syscall.SIGSTOP)
	skip := embedded.UseSkippingClock(&r.opts)
	x.join(r)
	skip(time.Minute + aggregate.Grace) // the claim expires
	wantUnknown(t, awaitState(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	s.hideCharges()
	wantUnknown(t, reconcileUntilReply(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	observed := s.makeQueriesHang()
	asked, enough := make(chan struct{}), make(chan struct{})
	go func() { defer close(asked); reconcileUntilReply(t, operator, e.EffectID, enough) }()
	receive(t, "the service is queried again", observed)
	close(enough)
	proxy.free()
	p.signal(t, syscall.SIGCONT)
	after := awaitState(t, operator, e.EffectID, wire.StateSettled)
	wantSettled(t, after, events.OutcomeSucceeded)
	if last := after.Attempts[len(after.Attempts)-1]; !after.Late || last.Result != events.AttemptSuperseded {
		t.Error(formatEffect(after))
	}
	s.CloseClientConnections() // abort the pending query
	<-asked
	if again := awaitState(t, operator, e.EffectID, wire.StateSettled); again.Outcome != events.OutcomeSucceeded || len(again.Contradicted) > 0 {
		t.Error(formatEffect(again))
	}
	s.checkSends(t, 1)
	foldAndCheck(t, readAll(t, log))
}
