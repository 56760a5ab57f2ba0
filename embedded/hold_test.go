package embedded_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Both nodes answer the requests of this test, so either one reports the hold and accepts the resume
// that ends it. The hold lasts through a failover.
func TestHoldOnTwoNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const backlog = 20 // more than the probes of any run that does not time out
	s := newService(t)
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	x, writer, standby := startLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1\nhold_after: 2")
	var last events.EffectID
	for _, step := range sequentialIDs(backlog) {
		last = writer.submitNoWait("r", step).EffectID
	}
	eventually(t, "the hold is reported", func() bool {
		isHoldWarning := func(w string) bool { return strings.Contains(w, "effectd resume --operation charge") }
		return writer.getEffect(last).HeldBy == wire.HeldByFailing && slices.ContainsFunc(writer.status().Warnings, isHoldWarning)
	})
	operator := writer.userClient("operator")
	resume := func() wire.PauseReply {
		return retryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
			return operator.Resume(ctx, wire.PauseRequest{PauseScope: wire.PauseScope{Operation: "charge"}})
		})
	}
	before := writer.status().Effects[wire.StateUnknown]
	if resume().Repeat {
		t.Error("the resume is a repeat, want it to end the hold")
	}
	eventually(t, "the operation is held again", func() bool {
		return writer.status().Effects[wire.StateUnknown] >= before+2 && writer.getEffect(last).HeldBy == wire.HeldByFailing
	})

	x.promote(standby)
	eventually(t, "the new leader reports the hold", func() bool { return writer.getEffect(last).HeldBy == wire.HeldByFailing })
	s.setHandler(s.respondOK)
	resume()
	wantSettled(t, writer.awaitOutcome(last), events.OutcomeSucceeded)
	foldAndCheck(t, readAll(t, writer.attachLog()))
}

// The log does not have the hold of a resource. Either node still reports it, and a resume ends it.
func TestHoldOfResourceOnTwoNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	_, writer, _ := startLeaderAndStandby(t, s, "concurrency: 32", "per_resource: {concurrency: 1}\nhold_after: 2")
	var last events.EffectID
	for _, step := range sequentialIDs(20) {
		last = writer.submitNoWait("r", step).EffectID
	}
	eventually(t, "the hold is reported", func() bool {
		isHoldWarning := func(w string) bool { return strings.Contains(w, "a resource of operation charge failed") }
		return writer.getEffect(last).HeldBy == wire.HeldByFailing && slices.ContainsFunc(writer.status().Warnings, isHoldWarning)
	})
	operator := writer.userClient("operator")
	attention, err := operator.Attention(t.Context())
	if want := writer.getEffect(last).Resource; err != nil || len(attention.Items) == 0 || !strings.Contains(attention.Items[0].Message, want) {
		t.Errorf("attention = %+v, %v, want an item that names %s", attention, err, want)
	}
	if reply, err := operator.Resume(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{Operation: "charge"}}); err != nil || reply.Repeat {
		t.Errorf("resume = %+v, %v, want it to end the hold", reply, err)
	}
}
