package embedded_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// What users of other systems report, each with its right outcome. docs/guarantees.md
// lists all of them; those that are not here have their test elsewhere.

// A worker is slower than its queue waits, its acks are late or lost, and the consumer
// is gone with all that it knew: every entry is delivered again while its effect is
// being sent, and after. Nothing is sent again, and what comes later still is.
func TestDeliveredAgainWhileSending(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := running(t, s)
	r.stop()
	x := r.external()
	r.start()
	t.Cleanup(r.stop) // while the server is there
	js := x.connect()
	arrived, let := s.holds()
	var sent []events.EffectID
	submit := func() {
		sent = append(sent, r.submitAndGo("r", fmt.Sprint(len(sent))).EffectID)
		take(t, "the send arrives", arrived)
	}
	for range 3 {
		submit()
		if err := js.DeleteConsumer(t.Context(), wire.LogStream, "dispatch"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "it is made again, and has given all", func() bool {
			c, err := js.Consumer(t.Context(), wire.LogStream, "dispatch")
			return err == nil && c.CachedInfo().NumPending == 0 && c.CachedInfo().AckFloor.Stream > 0
		})
	}
	submit()
	close(let)
	for _, id := range sent {
		settledAs(t, r.ended(id), events.OutcomeSucceeded)
	}
	s.served(t, len(sent))
}

// A consumer with a limit of redeliveries would leave out entries in silence: the node
// says so and dispatches nothing, rather than some.
func TestRedeliveryLimit(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := running(t, s)
	r.stop()
	x := r.external()
	js := x.connect()
	limited := eventlog.ConsumerConfig("dispatch", 1)
	limited.MaxDeliver = 5
	// The node may have stopped before it made one.
	if err := js.DeleteConsumer(t.Context(), wire.LogStream, "dispatch"); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Fatal(err)
	}
	if _, err := js.CreateConsumer(t.Context(), wire.LogStream, limited); err != nil {
		t.Fatal(err)
	}
	r.start()
	t.Cleanup(r.stop)
	eventually(t, "it is not trusted", func() bool { return !r.status().Trusted })
	if status := r.status(); status.Dispatching || !strings.Contains(status.Reason, "would leave out entries") {
		t.Fatalf("%+v", status)
	}
	s.served(t, 0)
}

// Somebody who looks for lost work does so from an old snapshot: in it a claim is over
// its deadline, in the log it has long been settled. The log decides.
func TestRescuerWithAnOldSnapshot(t *testing.T) {
	t.Parallel()
	h := newHands()
	log := eventlog.NewMemory("", time.Now())
	rescuer := write(t, ledger.Config{Read: h.read, Shared: true}, log)
	bootstrap(t, rescuer, "producer")
	o := do(t, rescuer, producer.Actor(), prepare(t, producer, charge("r", "c", 5), true))
	intent := o.State.Effect(o.EffectID).IntentSHA256()
	self := events.Dispatcher{Node: "test", Incarnation: rescuer.State().Head().Nodes["test"].Incarnation}
	do(t, rescuer, events.SystemActor, aggregate.ClaimEffect{EffectID: o.EffectID, IntentSHA256: intent, Dispatcher: self,
		NonceSHA256: aggregate.DigestNonce("n"), DeadlineMS: 20_000})
	worker := write(t, ledger.Config{Read: h.read, Shared: true}, log)
	do(t, worker, events.SystemActor, aggregate.Report{EffectID: o.EffectID, IntentSHA256: intent, Nonce: "n",
		Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified}})
	h.pass(time.Minute)
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateDispatched {
		t.Fatalf("the snapshot is not old: %s", e.State)
	}
	do(t, rescuer, events.SystemActor, aggregate.Sweep{Limit: 10})
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Fatalf("%s %+v", e.State, e.Settled)
	}
	entries := readAll(t, log)
	if n := count(entries, events.TypeUnknown, ""); n != 0 {
		t.Fatal("a settled effect was made unknown")
	}
	folded(t, entries)
}

// The answer to a payment is lost; asked again under its key, the service says that
// the key was used. That is no outcome: neither "failed" nor "done". Its books are.
func TestKeyAlreadyUsed(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.answers(lose)
	r := running(t, s, "reconcile:\n", again)
	e := r.submit("r", "c")
	unknownFor(t, e, events.ReasonResponseLost)
	for _, status := range []int{http.StatusConflict, http.StatusUnprocessableEntity} {
		s.answers(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, `{"error":"this idempotency key has already been used"}`)
		})
		after, err := r.resubmit(e.EffectID)
		if err != nil {
			t.Fatal(err)
		}
		unknownFor(t, after, events.ReasonResponseLost)
	}
	r.account(5, 0, 5)
	settledAs(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	r.account(0, 5, 0)
}

// A task ends while what one of its effects did is not known. Whoever tidies up gives
// nothing back: the confirmation that comes later is charged to what was held.
func TestHoldOutlivesItsTask(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.answers(lose)
	r := running(t, s)
	var e wire.Effect
	var task wire.Task
	err := error(wire.NewError(wire.Expired, ""))
	for life := 2 * time.Second; codeOf(err) == wire.Expired; life *= 2 { // a slow machine may be late with its requests
		open := taskRequest(events.TaskID("short-"+life.String()), 100)
		open.ExpiresAt = time.Now().Add(life).UTC().Format(time.RFC3339Nano)
		if task, err = r.as("operator").TaskOpen(t.Context(), open); err != nil {
			continue
		}
		request := charge("r", life.String(), 5)
		request.TaskID = task.TaskID
		e, err = r.as("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: patience.Milliseconds()})
		if err == nil && e.State != wire.StateUnknown { // it expired before the claim
			err = wire.NewError(wire.Expired, "")
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	sends, _ := s.total()
	eventually(t, "the task is over", func() bool { return r.status().Time > task.ExpiresAt })
	r.submit("r", "another") // the ledger has looked at what is due meanwhile
	if b := r.task(task.TaskID).Budgets["usd_cents"]; b.Reserved != 5 || b.Unknown != 5 || b.Spent != 0 {
		t.Fatalf("%+v", b)
	}
	settledAs(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	if b := r.task(task.TaskID).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 5 {
		t.Fatalf("%+v", b)
	}
	s.served(t, sends+1)
}

// A service answers slowly, byte by byte, and in time: its answer counts.
func TestAnswerByteByByte(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.answers(speaks(func(w *bufio.Writer) (err error) {
		for i := 0; i < len(answeredDone) && err == nil; i++ {
			_ = w.WriteByte(answeredDone[i])
			err = w.Flush()
		}
		return err
	}))
	r := running(t, s)
	settledAs(t, r.submit("r", "c"), events.OutcomeSucceeded)
	r.account(0, 5, 0)
	s.served(t, 1)
}

const answeredDone = "HTTP/1.1 201 Created\r\nContent-Length: 21\r\n\r\n{\"id\":\"a\",\"amount\":5}"

// speaks answers with bytes of its own.
func speaks(say func(*bufio.Writer) error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, out, err := w.(http.Hijacker).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_ = say(out.Writer)
		_ = out.Flush()
	}
}
