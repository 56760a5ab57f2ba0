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

// These tests reproduce failures that users of other systems have reported.
// docs/verification.md lists all scenarios, including those that are tested elsewhere.

// The dispatcher's consumer is deleted while sends are in flight. No effect may be sent twice, and later
// effects must still be sent.
func TestDeletedConsumerCausesNoDuplicateSends(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	t.Cleanup(r.stop) // stop the node before the server
	log, err := x.connect().Stream(t.Context(), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	arrived, unblock := s.holdResponses()
	var sent []events.EffectID
	submit := func() {
		sent = append(sent, r.submitNoWait("r", fmt.Sprint(len(sent))).EffectID)
		receive(t, "the send arrives", arrived)
	}
	for range 3 {
		submit()
		eventually(t, "the dispatcher's consumer is deleted", func() (isDeleted bool) {
			for c := range log.ListConsumers(t.Context()).Info() {
				if strings.HasPrefix(c.Name, "dispatch_") && c.NumWaiting > 0 {
					isDeleted = log.DeleteConsumer(t.Context(), c.Name) == nil
				}
			}
			return isDeleted
		})
	}
	submit()
	close(unblock)
	for _, id := range sent {
		wantSettled(t, r.awaitOutcome(id), events.OutcomeSucceeded)
	}
	s.checkSends(t, len(sent))
}

// The durable consumer of an earlier version is deleted, and its redelivery limit has no effect.
func TestSharedConsumerIsRetired(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.stop()
	x := r.switchToExternalServer()
	js := x.connect()
	limited := eventlog.ConsumerConfig("dispatch", 1)
	limited.MaxDeliver = 5
	if _, err := js.CreateConsumer(t.Context(), wire.LogStream, limited); err != nil {
		t.Fatal(err)
	}
	r.start()
	t.Cleanup(r.stop)
	wantSettled(t, r.submit("r", "c"), events.OutcomeSucceeded)
	eventually(t, "the consumer is deleted", func() bool {
		_, err := js.Consumer(t.Context(), wire.LogStream, "dispatch")
		return errors.Is(err, jetstream.ErrConsumerNotFound)
	})
	s.checkSends(t, 1)
}

// A writer sweeps for overdue claims using a stale snapshot. The snapshot shows an overdue claim
// for an effect that has already been settled in the log, and the sweep must not change that
// effect's outcome.
func TestSweepWithStaleSnapshotPreservesOutcome(t *testing.T) {
	t.Parallel()
	h := newFakeClock()
	log := eventlog.NewMemory("", time.Now())
	rescuer := startWriter(t, ledger.Config{Read: h.read, Shared: true}, log)
	bootstrap(t, rescuer, "producer")
	o := mustDo(t, rescuer, producer.Actor(), newPrepareCommand(t, producer, newChargeRequest("r", "c", 5), true))
	intent := o.State.Effect(o.EffectID).IntentSHA256()
	self := events.Dispatcher{Node: "test", Incarnation: rescuer.State().Head().Nodes["test"].Incarnation}
	mustDo(t, rescuer, events.SystemActor, aggregate.ClaimEffect{EffectID: o.EffectID, IntentSHA256: intent, Dispatcher: self,
		NonceSHA256: aggregate.DigestNonce("n"), DeadlineMS: 20_000})
	worker := startWriter(t, ledger.Config{Read: h.read, Shared: true}, log)
	mustDo(t, worker, events.SystemActor, aggregate.Report{EffectID: o.EffectID, IntentSHA256: intent, Nonce: "n",
		Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified}})
	h.advance(time.Minute)
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateDispatched {
		t.Fatalf("the snapshot is not stale: %s", e.State)
	}
	mustDo(t, rescuer, events.SystemActor, aggregate.Sweep{Limit: 10})
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Fatalf("state = %s with %+v, want settled as succeeded", e.State, e.Settled)
	}
	entries := readAll(t, log)
	if n := countEvents(entries, events.TypeUnknown, ""); n != 0 {
		t.Fatal("a settled effect was made unknown")
	}
	foldAndCheck(t, entries)
}

// A payment's response is lost, and the service rejects the resubmission because the key was
// already used. The rejection proves neither failure nor success, so only a query can settle the
// effect.
func TestDuplicateKeyRejectionIsInconclusive(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s, "reconcile:\n", allowResubmitEdit)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	for _, status := range []int{http.StatusConflict, http.StatusUnprocessableEntity} {
		s.setHandler(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, `{"error":"this idempotency key has already been used"}`)
		})
		after, err := r.resubmit(e.EffectID)
		if err != nil {
			t.Fatal(err)
		}
		wantUnknown(t, after, events.ReasonResponseLost)
	}
	r.checkBudget(5, 0, 5)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	r.checkBudget(0, 5, 0)
}

// If a task expires while one of its effects is unknown, the effect keeps its reservation. When the
// effect is later confirmed, its cost is charged against that reservation.
func TestReservationOutlivesTask(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	var e wire.Effect
	var task wire.Task
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the task may expire before the requests arrive.
	for lifetime := 2 * time.Second; refusalCode(err) == wire.Expired; lifetime *= 2 {
		open := newTaskOpenRequest(events.TaskID("short-"+lifetime.String()), 100)
		open.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		if task, err = r.userClient("operator").TaskOpen(t.Context(), open); err != nil {
			continue
		}
		request := newChargeRequest("r", lifetime.String(), 5)
		request.TaskID = task.TaskID
		e, err = r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
		// the task expired before the effect was claimed
		if err == nil && e.Reason == events.ReasonExpired {
			err = wire.NewError(wire.Expired, "")
		}
	}
	if err != nil || e.State != wire.StateUnknown {
		t.Fatalf("Submit = %v, %s; want an unknown effect", err, formatEffect(e))
	}
	sends, _ := s.sendStats()
	eventually(t, "the task has expired", func() bool { return r.status().Time > task.ExpiresAt })
	// Submitting another request makes the ledger process the task's expiry.
	r.submit("r", "another")
	if b := r.getTask(task.TaskID).Budgets["usd_cents"]; b.Reserved != 5 || b.Unknown != 5 || b.Spent != 0 {
		t.Fatalf("budget = %+v, want 5 reserved and unknown, and none spent", b)
	}
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	if b := r.getTask(task.TaskID).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 5 {
		t.Fatalf("budget = %+v, want 5 spent and none reserved", b)
	}
	s.checkSends(t, sends+1)
}

// A response that trickles in one byte at a time is accepted, as long as it is complete before the
// deadline.
func TestSlowResponseIsAccepted(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(newRawResponseHandler(func(w *bufio.Writer) (err error) {
		for i := 0; i < len(rawCreatedResponse) && err == nil; i++ {
			_ = w.WriteByte(rawCreatedResponse[i])
			err = w.Flush()
		}
		return err
	}))
	r := startFixture(t, s)
	wantSettled(t, r.submit("r", "c"), events.OutcomeSucceeded)
	r.checkBudget(0, 5, 0)
	s.checkSends(t, 1)
}

const rawCreatedResponse = "HTTP/1.1 201 Created\r\nContent-Length: 21\r\n\r\n{\"id\":\"a\",\"amount\":5}"

// newRawResponseHandler returns a handler that writes raw bytes to the connection.
func newRawResponseHandler(say func(*bufio.Writer) error) http.HandlerFunc {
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
