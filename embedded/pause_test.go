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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A process that stands still for longer than its claim lasts, in the middle of a
// send, sends nothing again when it goes on: the effect is unknown, or settled by
// the answer that waited for it (SPEC 8, 22).
func TestPausedProcess(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const timeout = 2 * time.Second // which claim and anchor are a part of
	for name, answered := range map[string]bool{"answered meanwhile": true, "never answered": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			r := newRig(t, s, "timeout: 60s", "timeout: 2s")
			r.write("operations/patient.yaml", strings.NewReplacer("name: charge", "name: patient", "URL", s.URL).Replace(chargeContract))
			r.start()
			r.openTask("shop", 1000)
			r.stop()
			p := r.serve()
			producer, operator := p.as(t, r, "producer"), p.as(t, r, "operator")
			arrived, let := s.holds()
			e := underWay(t, producer, arrived)
			if err := p.Process.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			if answered {
				close(let)
			}
			<-time.After(timeout + aggregate.Grace + timeout) // longer than the claim can live
			if err := p.Process.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			after, err := operator.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID, Wait: wire.WaitTerminal, TimeoutMS: patience.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			if after.State != wire.StateUnknown && !(answered && after.Outcome == events.OutcomeSucceeded) {
				t.Fatal(show(after))
			}
			t.Log(after.State, after.Unknown, after.Late)
			s.answers(nil)
			request := charge("r", "next", 5)
			request.Operation = "patient"
			next, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: patience.Milliseconds()})
			if err != nil {
				t.Fatal(err)
			}
			settledAs(t, next, events.OutcomeSucceeded)
			s.served(t, 2)
			settled, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
			if err != nil {
				t.Fatal(err)
			}
			settledAs(t, settled, events.OutcomeSucceeded)
			p.terminate(t)
			s.served(t, 2)
			entries := r.stored()
			if n := count(entries, events.TypeDispatched, e.EffectID); n != 1 {
				t.Fatalf("%d claims", n)
			}
			folded(t, entries)
		})
	}
}

// underWay submits a charge that has little time for its send, and returns when the
// service has it: on a slow machine it takes some.
func underWay(t testing.TB, producer *client.Client, arrived <-chan string) (e wire.Effect) {
	t.Helper()
	over := true
	eventually(t, "a send arrives", func() bool {
		if over {
			e = acrossFailover(t, submitting(producer, string(newIncarnation())))
		}
		select {
		case <-arrived:
			return true
		default:
		}
		now, err := producer.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID})
		over = err == nil && now.State.Terminal()
		return false
	})
	return e
}

// stall is a way to the server on which what the log is told, or what it answers,
// stands still once the ledger has said a word, until it is let go.
type stall struct {
	listener net.Listener
	word     []byte
	answers  bool          // they stand still; false: the word itself
	reached  chan struct{} // closed when it is said
	let      chan struct{}
	free     func() // closes let, once
	wg       sync.WaitGroup
	mu       sync.Mutex
}

func newStall(t *testing.T, server, word string, answers bool) *stall {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &stall{listener: l, word: []byte(word), answers: answers, reached: make(chan struct{}), let: make(chan struct{})}
	s.free = sync.OnceFunc(func() { close(s.let) })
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
			s.pass(from, to)
		}
	})
	t.Cleanup(func() {
		l.Close()
		s.free()
		s.wg.Wait() // who connected has ended
	})
	return s
}

// pass connects; the word is said once.
func (s *stall) pass(ledger, server net.Conn) {
	said := false
	var mu sync.Mutex
	s.wg.Go(func() {
		pass(server, ledger, func(b []byte) []byte {
			if bytes.Contains(b, s.word) && s.says() {
				mu.Lock()
				said = true
				mu.Unlock()
				if !s.answers {
					<-s.let
				}
			}
			return b
		})
	})
	s.wg.Go(func() {
		pass(ledger, server, func(b []byte) []byte {
			mu.Lock()
			still := said && s.answers
			mu.Unlock()
			if still {
				<-s.let
			}
			return b
		})
	})
}

// says reports whether the word is said for the first time.
func (s *stall) says() bool {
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

func (s *stall) url() string { return "nats://" + s.listener.Addr().String() }

// signal tells a process to stand still, or to go on.
func (p *process) signal(t testing.TB, what syscall.Signal) {
	t.Helper()
	if err := p.Process.Signal(what); err != nil {
		t.Fatal(err)
	}
}

// comesTo waits until an effect is in a state, whichever node says so.
func comesTo(t testing.TB, c *client.Client, id events.EffectID, want wire.State) (e wire.Effect) {
	t.Helper()
	eventually(t, fmt.Sprintf("it is %s", want), func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // who stands still may be asked
		defer cancel()
		var err error
		e, err = c.Get(ctx, wire.GetRequest{EffectID: id})
		return err == nil && e.State == want
	})
	return e
}

// asks makes attempts on an effect until one is answered, or enough is closed. A request
// may be given to the node that stands still.
func asks(t testing.TB, c *client.Client, id events.EffectID, enough <-chan struct{}) (e wire.Effect) {
	t.Helper()
	eventually(t, "an attempt is answered", func() bool {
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

// conclusive is an edit: "not found" is, as far as the contract goes, and at once.
const conclusive = "reconcile:\n  not_found_is_conclusive: true\n"

// A process stands still between its claim and the first byte. Another node finds the
// claim lost, and the service says that it knows nothing: that proves nothing while the
// process may go on. When it does it sends nothing, and proves that (SPEC 8, 9, 22).
func TestPausedBeforeTheSend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := running(t, s, "timeout: 60s", "timeout: 2s", "reconcile:\n", conclusive)
	r.stop()
	x := r.external()
	r.opts.FailoverTimeout = 0
	way := newStall(t, x.server.Addr().String(), `"type":"dispatched"`, true)
	p := r.serve("--nats", way.url(), "--nkey", x.keyFile)
	t.Cleanup(p.kill) // before who waits for its connections
	producer, operator := dial(t, x.server.ClientURL(), r.dir, "producer"), dial(t, x.server.ClientURL(), r.dir, "operator")
	e := acrossFailover(t, submitting(producer, "c"))
	log := x.log(r.home().LedgerID())
	take(t, "it is claimed", way.reached)
	eventually(t, "the claim is in the log", func() bool { return count(readAll(t, log), events.TypeDispatched, e.EffectID) == 1 })
	p.signal(t, syscall.SIGSTOP)
	x.join(r)
	unknownFor(t, comesTo(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	unknownFor(t, asks(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	way.free()
	p.signal(t, syscall.SIGCONT)
	after := comesTo(t, operator, e.EffectID, wire.StateSettled)
	settledAs(t, after, events.OutcomeNoEffect)
	if !after.Late || after.Reason != events.ReasonNotSent {
		t.Error(show(after))
	}
	s.served(t, 0)
	folded(t, readAll(t, log))
}

// A process stands still with the answer of the service in its hands. Whatever an
// operator is told meanwhile, its result settles when it comes, marked late, and ends
// the attempt that runs; nothing is sent again (SPEC 5, 8, 9).
func TestPausedWithTheAnswer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	inTime(t, 2*time.Second, func(within time.Duration) bool { return pausesWithTheAnswer(t, within) })
}

// pausesWithTheAnswer has a process stand still when its send has succeeded, unless that
// took longer than it may.
func pausesWithTheAnswer(t *testing.T, within time.Duration) (slow bool) {
	s := newService(t)
	r := running(t, s, "timeout: 60s", "timeout: "+within.String(), "reconcile:\n", conclusive)
	r.stop()
	x := r.external()
	r.opts.FailoverTimeout = 0
	way := newStall(t, x.server.Addr().String(), `"type":"settled"`, false)
	p := r.serve("--nats", way.url(), "--nkey", x.keyFile)
	t.Cleanup(p.kill)
	producer, operator := dial(t, x.server.ClientURL(), r.dir, "producer"), dial(t, x.server.ClientURL(), r.dir, "operator")
	e := acrossFailover(t, submitting(producer, "c"))
	log := x.log(r.home().LedgerID())
	late := false
	eventually(t, "its result is reported", func() bool {
		select {
		case <-way.reached:
			return true
		default:
			late = count(readAll(t, log), events.TypeUnknown, e.EffectID) > 0
			return late
		}
	})
	if n, _ := s.total(); late || n == 0 {
		return true
	}
	p.signal(t, syscall.SIGSTOP)
	x.join(r)
	unknownFor(t, comesTo(t, operator, e.EffectID, wire.StateUnknown), events.ReasonDispatcherLost)
	s.hides()
	unknownFor(t, asks(t, operator, e.EffectID, nil), events.ReasonDispatcherLost)
	heard := s.deaf()
	asked, enough := make(chan struct{}), make(chan struct{})
	go func() { defer close(asked); asks(t, operator, e.EffectID, enough) }()
	take(t, "the service is asked again", heard)
	close(enough)
	way.free()
	p.signal(t, syscall.SIGCONT)
	after := comesTo(t, operator, e.EffectID, wire.StateSettled)
	settledAs(t, after, events.OutcomeSucceeded)
	if last := after.Attempts[len(after.Attempts)-1]; !after.Late || last.Result != events.AttemptSuperseded {
		t.Error(show(after))
	}
	s.CloseClientConnections() // who was asked says nothing any more
	<-asked
	if again := comesTo(t, operator, e.EffectID, wire.StateSettled); again.Outcome != events.OutcomeSucceeded || len(again.Contradicted) > 0 {
		t.Error(show(again))
	}
	s.served(t, 1)
	folded(t, readAll(t, log))
	return false
}
