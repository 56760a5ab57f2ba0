package effecttest

import (
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When a revocation races with a claim, the one that reaches the log first wins. The effect's final
// state must be consistent with what the service received (specification section 11).
//
// The test runs alone, because each of 512 concurrent commands must be decided within the ledger's deadline.
func TestRevocationRacesClaim(t *testing.T) {
	rounds := tiertest.Pick(96, 1000, 1000)
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	var mu sync.Mutex
	won := map[string]int{}
	runInParallel(r, rounds, func(i int) error {
		e, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", fmt.Sprint(i), 5))
		if err != nil {
			return err
		}
		end, admission, revocation := raceAdmissionWithRevocation(r, e, i)
		winner := ""
		switch admitted, backed := admission == nil, revocation == nil; {
		case end.State == wire.StateRefused && backed && testnode.RefusalCode(admission) == wire.Revoked:
			winner = "revoked before its admission"
		case end.State == wire.StateSettled && end.Outcome == events.OutcomeNoEffect && backed && admitted:
			winner = "revoked before its claim"
		case end.State == wire.StateSettled && end.Outcome == events.OutcomeSucceeded && admitted && testnode.RefusalCode(revocation) == wire.TooLate:
			winner = "sent"
		}
		backReason := end.Reason == events.ReasonRevoked || end.Reason == events.ReasonWithdrawn
		if winner == "" || backReason == (winner == "sent") || (s.RequestCount(e.IdempotencyKey) == 1) != (winner == "sent") {
			t.Errorf("admit: %v; revoke: %v; %d times at the service; %s", admission, revocation, s.RequestCount(e.IdempotencyKey), testnode.FormatEffect(end))
		}
		mu.Lock()
		defer mu.Unlock()
		won[winner]++
		return nil
	})
	t.Log(won)
	if won["revoked before its admission"] == 0 || won["sent"] == 0 {
		t.Error("one side never won")
	}
	s.CheckSends(t, won["sent"])
	r.CheckBudget(0, 5*int64(won["sent"]), 0)
	entries := testnode.ReadAll(t, r.AttachLog())
	if n := testnode.CountEvents(entries, events.TypeDispatched, ""); n != won["sent"] {
		t.Errorf("%d claims, %d sends", n, won["sent"])
	}
	testnode.FoldAndCheck(t, entries)
}

// raceAdmissionWithRevocation admits an effect while also revoking or withdrawing it. For some
// values of `round`, it forces the two requests to run in a fixed order.
func raceAdmissionWithRevocation(r *testnode.Fixture, e wire.Effect, round int) (end wire.Effect, admission, revocation error) {
	admit := func() error {
		_, admission = r.UserClient("producer").Admit(r.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest,
			SealedContext: testnode.NewSealedContext(string(e.RunID), string(e.CausalID))})
		return nil
	}
	why := wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "a race"}
	revoke := func() error {
		if round%3 == 0 {
			_, revocation = r.UserClient("producer").Withdraw(r.Context(), why)
		} else {
			_, revocation = r.UserClient("operator").Revoke(r.Context(), why)
		}
		return nil
	}
	switch round % 16 {
	case 0:
		_, _ = revoke(), admit()
	case 1:
		_ = admit()
		r.AwaitOutcome(e.EffectID)
		_ = revoke()
	case 2, 3:
		// Run both requests concurrently, so that the revocation also races with the admission.
		var both errgroup.Group
		both.Go(admit)
		both.Go(revoke)
		_ = both.Wait()
	default:
		// The revocation races with the claim, which is in flight by the time the admission
		// returns.
		_, _ = admit(), revoke()
	}
	return r.AwaitOutcome(e.EffectID), admission, revocation
}
