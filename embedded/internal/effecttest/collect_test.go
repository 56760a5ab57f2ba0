package effecttest

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// shortRetentionEdit makes the service retain idempotency keys for only one second.
var shortRetentionEdit = []string{"retention: 24h", "retention: 1s"}

// shortTaskLifetime outlasts every claim, so all effects of a task are collected together.
const shortTaskLifetime = time.Hour

// openShortLivedTask opens a task that expires after shortTaskLifetime.
func openShortLivedTask(r *testnode.Fixture, id events.TaskID) {
	r.Helper()
	request := testnode.NewTaskOpenRequest(id, 1_000_000)
	request.ExpiresAt, request.ExpiresInMS = "", shortTaskLifetime.Milliseconds()
	testnode.MustOpenTask(r, r.UserClient("operator"), request)
}

func newTaskChargeRequest(task events.TaskID, run, causal string) wire.SubmitRequest {
	c := testnode.NewChargeRequest(run, causal, 5)
	c.TaskID = task
	return wire.SubmitRequest{PrepareRequest: c, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
}

// awaitRecordCount waits until at most the given number of effect records remain.
func awaitRecordCount(r *testnode.Fixture, to int64) (s wire.Status) {
	r.Helper()
	testnode.Eventually(r, fmt.Sprintf("%d records are left", to), func() bool {
		s = r.Status()
		return s.Usage.EffectRecords <= to
	})
	return s
}

// When a ledger is full, it automatically garbage-collects records that are no longer referenced,
// and then accepts new effects again. For as long as the log exists, a repeated request for a
// collected effect is still recognized, so the effect is never sent again (specification sections
// 6, 14).
func TestFullLedgerCollectsRecords(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, shortRetentionEdit...)
	r.WriteFile("effectd.yaml", "limits: {effect_records: 8}\n")
	skip := testnode.UseSkippingClock(&r.Opts)
	r.Start()
	r.OpenTask("shop", 1_000_000)
	kept := r.Submit("kept", "1") // this effect belongs to a task that stays open
	openShortLivedTask(r, "brief")
	p := r.UserClient("producer")
	var done []wire.Effect
	for i := range 7 {
		e, err := p.Submit(t.Context(), newTaskChargeRequest("brief", "brief", fmt.Sprint(i)))
		testnode.Must(t, err)
		testnode.WantSettled(t, e, events.OutcomeSucceeded)
		done = append(done, e)
	}
	full := r.Status()
	_, err := p.Submit(t.Context(), newTaskChargeRequest("shop", "more", "1"))
	testnode.WantRefusal(t, err, wire.CapacityExhausted)
	if r.Status().Usage.EffectRecords != 8 {
		t.Fatal("collected before its horizon")
	}
	skip(shortTaskLifetime)
	left := awaitRecordCount(r, 1)
	if left.Usage.LiveBytes >= full.Usage.LiveBytes/4 {
		t.Errorf("%d live bytes of %d are left", left.Usage.LiveBytes, full.Usage.LiveBytes)
	}
	more, err := p.Submit(t.Context(), newTaskChargeRequest("shop", "more", "1"))
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, more, events.OutcomeSucceeded)
	checks := func() {
		t.Helper()
		p := r.UserClient("producer")
		testnode.WantSettled(t, r.GetEffect(kept.EffectID), events.OutcomeSucceeded)
		for i, e := range done {
			again, err := p.Submit(t.Context(), newTaskChargeRequest("brief", "brief", fmt.Sprint(i)))
			if err != nil || again.EffectID != e.EffectID || !again.Repeat || again.BindingDigest != "" {
				t.Fatal(testnode.FormatEffect(again), err)
			}
			testnode.WantSettled(t, again, events.OutcomeSucceeded)
			again = r.GetEffect(e.EffectID)
			if again.BindingDigest != "" || again.Outcome != events.OutcomeSucceeded {
				t.Error(testnode.FormatEffect(again))
			}
		}
		other := newTaskChargeRequest("brief", "brief", "0")
		other.Payload = events.Raw(`{"account":"a-2","amount":5}`)
		_, err := p.Submit(t.Context(), other)
		testnode.WantRefusal(t, err, wire.BindingMismatch)
		_, err = p.Admit(t.Context(), wire.AdmitRequest{EffectID: done[0].EffectID, BindingDigest: done[0].BindingDigest, SealedContext: testnode.NewSealedContext("brief", "0")})
		testnode.WantRefusal(t, err, wire.UnknownEffect)
		if b := r.GetTask("brief").Budgets["usd_cents"]; b.Spent != 35 || b.Reserved != 0 {
			t.Errorf("%+v", b)
		}
		run, err := p.RunGet(t.Context(), wire.RunRequest{RunID: "brief"})
		if err != nil || run.Effects[wire.StateSettled] != 7 {
			t.Errorf("%+v, %v", run, err)
		}
	}
	checks()
	r.Restart()
	checks()
	if run, err := r.UserClient("producer").RunFinish(t.Context(), wire.RunRequest{RunID: "brief", Outcome: events.RunSucceeded}); err != nil || run.Outcome != events.RunSucceeded {
		t.Errorf("%+v, %v", run, err)
	}
	s.CheckSends(t, 9)
	r.Stop()
	testnode.CheckProjection(t, r)
}
