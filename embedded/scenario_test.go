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

// These tests reproduce failures that users of other systems have reported. docs/guarantees.md
// lists all scenarios, including those that are tested elsewhere.

// The dispatch consumer is deleted, so every entry is redelivered during and after its send, as
// with late or lost acks. Nothing is sent twice, and later effects are still sent.
func TestDeliveredAgainWhileSending(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := running(t, s)
	r.stop()
	x := r.external()
	r.start()
	t.Cleanup(r.stop) // before the server stops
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
		eventually(t, "the consumer is recreated and has caught up", func() bool {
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

// A consumer with a redelivery limit would silently skip entries. The node reports that, and
// dispatches nothing.
func TestRedeliveryLimit(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := running(t, s)
	r.stop()
	x := r.external()
	js := x.connect()
	limited := eventlog.ConsumerConfig("dispatch", 1)
	limited.MaxDeliver = 5
	// The node may have stopped before it created the consumer.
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

// A sweep runs on a stale snapshot in which a claim is overdue, although the log has already
// settled it. The log wins.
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
		t.Fatalf("the snapshot is not stale: %s", e.State)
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

// A payment's response is lost, and the service rejects the resubmission because the key was
// already used. That proves neither failure nor success. Only a query does.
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

// A task expires while one of its effects is unknown. The reservation is not released, and the
// later confirmation is charged against it.
func TestHoldOutlivesItsTask(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.answers(lose)
	r := running(t, s)
	var e wire.Effect
	var task wire.Task
	err := error(wire.NewError(wire.Expired, ""))
	// on a slow machine the requests may arrive after the expiry
	for life := 2 * time.Second; codeOf(err) == wire.Expired; life *= 2 {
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
	eventually(t, "the task has expired", func() bool { return r.status().Time > task.ExpiresAt })
	r.submit("r", "another") // makes the ledger process expiries
	if b := r.task(task.TaskID).Budgets["usd_cents"]; b.Reserved != 5 || b.Unknown != 5 || b.Spent != 0 {
		t.Fatalf("%+v", b)
	}
	settledAs(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	if b := r.task(task.TaskID).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 5 {
		t.Fatalf("%+v", b)
	}
	s.served(t, sends+1)
}

// A response that arrives byte by byte before the deadline is accepted.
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

// rawResponse returns a handler that writes raw bytes to the connection.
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
