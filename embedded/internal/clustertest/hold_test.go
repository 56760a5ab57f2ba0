package clustertest

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Both nodes answer the requests of this test, so either one reports the hold and accepts the resume
// that ends it. The hold lasts through a failover.
func TestHoldOnTwoNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const backlog = 20 // more than the probes of any run that does not time out
	s := testnode.NewService(t)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	x, writer, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1\nhold_after: 2")
	var last events.EffectID
	for _, step := range testnode.SequentialIDs(backlog) {
		last = writer.SubmitNoWait("r", step).EffectID
	}
	testnode.Eventually(t, "the hold is reported", func() bool {
		isHoldWarning := func(w string) bool { return strings.Contains(w, "effectd resume --operation charge") }
		return writer.GetEffect(last).HeldBy == wire.HeldByFailing && slices.ContainsFunc(writer.Status().Warnings, isHoldWarning)
	})
	operator := writer.UserClient("operator")
	resume := func() wire.PauseReply {
		return testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
			return operator.Resume(ctx, wire.PauseRequest{PauseScope: wire.PauseScope{Operation: "charge"}})
		})
	}
	before := writer.Status().Effects[wire.StateUnknown]
	if resume().Repeat {
		t.Error("the resume is a repeat, want it to end the hold")
	}
	testnode.Eventually(t, "the operation is held again", func() bool {
		return writer.Status().Effects[wire.StateUnknown] >= before+2 && writer.GetEffect(last).HeldBy == wire.HeldByFailing
	})

	x.Promote(standby)
	testnode.Eventually(t, "the new leader reports the hold", func() bool { return writer.GetEffect(last).HeldBy == wire.HeldByFailing })
	s.SetHandler(s.RespondOK)
	resume()
	testnode.WantSettled(t, writer.AwaitOutcome(last), events.OutcomeSucceeded)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, writer.AttachLog()))
}

// The log does not have the hold of a resource. Either node still reports it, and a resume ends it.
func TestHoldOfResourceOnTwoNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	_, writer, _ := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "per_resource: {concurrency: 1}\nhold_after: 2")
	var last events.EffectID
	for _, step := range testnode.SequentialIDs(20) {
		last = writer.SubmitNoWait("r", step).EffectID
	}
	testnode.Eventually(t, "the hold is reported", func() bool {
		isHoldWarning := func(w string) bool { return strings.Contains(w, "a resource of operation charge failed") }
		return writer.GetEffect(last).HeldBy == wire.HeldByFailing && slices.ContainsFunc(writer.Status().Warnings, isHoldWarning)
	})
	operator := writer.UserClient("operator")
	attention, err := operator.Attention(t.Context())
	if want := writer.GetEffect(last).Resource; err != nil || len(attention.Items) == 0 || !strings.Contains(attention.Items[0].Message, want) {
		t.Errorf("attention = %+v, %v, want an item that names %s", attention, err, want)
	}
	for range 8 { // either node may answer
		page, err := client.Call[wire.AttentionRequest, wire.Attention](t.Context(), operator, wire.LedgerAttention, wire.AttentionRequest{Held: true})
		if want := writer.GetEffect(last).Resource; err != nil || len(page.Holds) != 1 || page.Holds[0].Resource != want {
			t.Fatalf("holds = %+v, %v, want that of %s", page.Holds, err, want)
		}
	}
	if reply, err := operator.Resume(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{Operation: "charge"}}); err != nil || reply.Repeat {
		t.Errorf("resume = %+v, %v, want it to end the hold", reply, err)
	}
}

// A new leader restores the hold of a task from the log, and a resume of the task ends it.
func TestHoldOfTaskOutlastsFailover(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(testnode.PeekBody(r), "broken") {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		s.RespondOK(w, r)
	})
	x, writer, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "hold_after: 2")
	writer.OpenTask("customer", 100)
	send := func(task events.TaskID, account string) {
		request := testnode.NewChargeRequest(string(task), account, 5)
		request.TaskID, request.Payload = task, events.Raw(`{"account":"`+account+`","amount":5}`)
		id := testnode.RetryAcrossFailover(t, func(context.Context) (wire.Effect, error) { return writer.TrySubmit(request, wire.WaitNone) }).EffectID
		testnode.Eventually(t, "the send has a result", func() bool {
			state := writer.GetEffect(id).State
			return state == wire.StateUnknown || state == wire.StateSettled
		})
	}
	send("customer", "broken-1")
	send("shop", "healthy-1")
	send("customer", "broken-2")

	x.Promote(standby)
	send("shop", "healthy-2") // the new leader restores the holds before it sends
	for _, wantRepeat := range []bool{false, true} {
		reply, err := writer.UserClient("operator").Resume(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: "customer"}})
		if err != nil || reply.Repeat != wantRepeat {
			t.Errorf("resume = %+v, %v, want repeat = %t", reply, err, wantRepeat)
		}
	}
	testnode.FoldAndCheck(t, testnode.ReadAll(t, writer.AttachLog()))
}
