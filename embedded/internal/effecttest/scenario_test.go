package effecttest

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
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// These tests reproduce failures that users of other systems have reported.

// The dispatcher's consumer is deleted while sends are in flight. No effect may be sent twice, and later
// effects must still be sent.
func TestDeletedConsumerCausesNoDuplicateSends(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	log, err := x.Connect().Stream(t.Context(), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	arrived, unblock := s.HoldResponses()
	var sent []events.EffectID
	submit := func() {
		sent = append(sent, r.SubmitNoWait("r", fmt.Sprint(len(sent))).EffectID)
		testnode.Receive(t, "the send arrives", arrived)
	}
	for range 3 {
		submit()
		testnode.Eventually(t, "the dispatcher's consumer is deleted", func() (isDeleted bool) {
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
		testnode.WantSettled(t, r.AwaitOutcome(id), events.OutcomeSucceeded)
	}
	s.CheckSends(t, len(sent))
}

// The durable consumer of an earlier version is deleted, and its redelivery limit has no effect.
func TestSharedConsumerIsRetired(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	js := x.Connect()
	limited := jetstream.ConsumerConfig{Durable: "dispatch", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 5}
	if _, err := js.CreateConsumer(t.Context(), wire.LogStream, limited); err != nil {
		t.Fatal(err)
	}
	r.Start()
	t.Cleanup(r.Stop)
	testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded)
	testnode.Eventually(t, "the consumer is deleted", func() bool {
		_, err := js.Consumer(t.Context(), wire.LogStream, "dispatch")
		return errors.Is(err, jetstream.ErrConsumerNotFound)
	})
	s.CheckSends(t, 1)
}

// A writer sweeps for overdue claims using a stale snapshot. The snapshot shows an overdue claim
// for an effect that has already been settled in the log, and the sweep must not change that
// effect's outcome.
func TestSweepWithStaleSnapshotPreservesOutcome(t *testing.T) {
	t.Parallel()
	h := newFakeClock()
	log := eventlog.NewMemory("", time.Now())
	rescuer := testnode.StartWriter(t, ledger.Config{Read: h.read, Shared: true}, log)
	bootstrap(t, rescuer, "producer")
	o := testnode.MustDo(t, rescuer, testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", "c", 5), true))
	intent := o.State.Effect(o.EffectID).IntentSHA256()
	self := events.Dispatcher{Node: "test", Incarnation: rescuer.State().Head().Nodes["test"].Incarnation}
	testnode.MustDo(t, rescuer, events.SystemActor, aggregate.ClaimEffect{EffectID: o.EffectID, IntentSHA256: intent, Dispatcher: self,
		NonceSHA256: aggregate.DigestNonce("n"), DeadlineMS: 20_000})
	worker := testnode.StartWriter(t, ledger.Config{Read: h.read, Shared: true}, log)
	testnode.MustDo(t, worker, events.SystemActor, aggregate.Report{EffectID: o.EffectID, IntentSHA256: intent, Nonce: "n",
		Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified}})
	h.advance(time.Minute)
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateDispatched {
		t.Fatalf("the snapshot is not stale: %s", e.State)
	}
	testnode.MustDo(t, rescuer, events.SystemActor, aggregate.Sweep{Limit: 10})
	if e := rescuer.State().Effect(o.EffectID); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Fatalf("state = %s with %+v, want settled as succeeded", e.State, e.Settled)
	}
	entries := testnode.ReadAll(t, log)
	if n := testnode.CountEvents(entries, events.TypeUnknown, ""); n != 0 {
		t.Fatal("a settled effect was made unknown")
	}
	testnode.FoldAndCheck(t, entries)
}

// A payment's response is lost, and the service rejects the resubmission because the key was
// already used. The rejection proves neither failure nor success, so only a query can settle the
// effect.
func TestDuplicateKeyRejectionIsInconclusive(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s, "reconcile:\n", allowResubmitEdit)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	for _, status := range []int{http.StatusConflict, http.StatusUnprocessableEntity} {
		s.SetHandler(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, `{"error":"this idempotency key has already been used"}`)
		})
		after, err := resubmit(r, e.EffectID)
		if err != nil {
			t.Fatal(err)
		}
		testnode.WantUnknown(t, after, events.ReasonResponseLost)
	}
	r.CheckBudget(5, 0, 5)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	r.CheckBudget(0, 5, 0)
}

// If a task expires while one of its effects is unknown, the effect keeps its reservation. When the
// effect is later confirmed, its cost is charged against that reservation.
func TestReservationOutlivesTask(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	var e wire.Effect
	var task wire.Task
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the task may expire before the requests arrive.
	for lifetime := 2 * time.Second; testnode.RefusalCode(err) == wire.Expired; lifetime *= 2 {
		open := testnode.NewTaskOpenRequest(events.TaskID("short-"+lifetime.String()), 100)
		open.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		if task, err = r.UserClient("operator").TaskOpen(t.Context(), open); err != nil {
			continue
		}
		request := testnode.NewChargeRequest("r", lifetime.String(), 5)
		request.TaskID = task.TaskID
		e, err = r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
		// the task expired before the effect was claimed
		if err == nil && e.Reason == events.ReasonExpired {
			err = wire.NewError(wire.Expired, "")
		}
	}
	if err != nil || e.State != wire.StateUnknown {
		t.Fatalf("Submit = %v, %s; want an unknown effect", err, testnode.FormatEffect(e))
	}
	sends, _ := s.SendStats()
	testnode.Eventually(t, "the task has expired", func() bool { return r.Status().Time > task.ExpiresAt })
	// Submitting another request makes the ledger process the task's expiry.
	r.Submit("r", "another")
	if b := r.GetTask(task.TaskID).Budgets["usd_cents"]; b.Reserved != 5 || b.Unknown != 5 || b.Spent != 0 {
		t.Fatalf("budget = %+v, want 5 reserved and unknown, and none spent", b)
	}
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	if b := r.GetTask(task.TaskID).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 5 {
		t.Fatalf("budget = %+v, want 5 spent and none reserved", b)
	}
	s.CheckSends(t, sends+1)
}

// A response that trickles in one byte at a time is accepted, as long as it is complete before the
// deadline.
func TestSlowResponseIsAccepted(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(newRawResponseHandler(func(w *bufio.Writer) (err error) {
		for i := 0; i < len(rawCreatedResponse) && err == nil; i++ {
			_ = w.WriteByte(rawCreatedResponse[i])
			err = w.Flush()
		}
		return err
	}))
	r := testnode.Start(t, s)
	testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded)
	r.CheckBudget(0, 5, 0)
	s.CheckSends(t, 1)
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
