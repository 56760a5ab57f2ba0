package effecttest

import (
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If an effect loses its authorization for any reason before a dispatcher claims it, the effect is
// not sent and its budget is released. Once the effect has been claimed, it is too late to prevent
// the send (specification sections 8, 11).
func TestLosingAuthorizationBeforeClaimPreventsSend(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end    func(*testnode.Fixture, events.EffectID) error
		reason events.Reason
	}{
		"revoked": {func(r *testnode.Fixture, id events.EffectID) error {
			_, err := r.UserClient("operator").Revoke(r.Context(), wire.EffectReasonRequest{EffectID: id, Reason: "test"})
			return err
		}, events.ReasonRevoked},
		"withdrawn": {func(r *testnode.Fixture, id events.EffectID) error {
			_, err := r.UserClient("producer").Withdraw(r.Context(), wire.EffectReasonRequest{EffectID: id, Reason: "test"})
			return err
		}, events.ReasonWithdrawn},
		"task closed": {func(r *testnode.Fixture, _ events.EffectID) error {
			_, err := r.UserClient("operator").TaskClose(r.Context(), wire.TaskCloseRequest{TaskID: "shop"})
			return err
		}, events.ReasonTaskClosed},
		"policy changed": {func(r *testnode.Fixture, _ events.EffectID) error {
			r.WriteFile("policy.cedar", `permit (principal, action == Action::"observe", resource);`)
			return r.Node.Reload(r.Context())
		}, events.ReasonPolicyDenied},
		"user removed": {func(r *testnode.Fixture, _ events.EffectID) error {
			if err := r.OpenHome().RemoveUser("main", "producer"); err != nil {
				return err
			}
			return r.Node.Reload(r.Context())
		}, events.ReasonPolicyDenied},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			r := testnode.Start(t, s, "concurrency: 32", "concurrency: 1")
			arrived, unblock := s.HoldResponses()
			first := r.SubmitNoWait("r", "first")
			testnode.Receive(t, "the first send arrives", arrived)
			second := r.SubmitNoWait("r", "second")
			if second.State != wire.StateAdmitted {
				t.Fatalf("second effect = %s, want admitted", testnode.FormatEffect(second))
			}
			if err := c.end(r, second.EffectID); err != nil {
				t.Fatal(err)
			}
			ended := r.AwaitOutcome(second.EffectID)
			testnode.WantSettled(t, ended, events.OutcomeNoEffect)
			if ended.Reason != c.reason {
				t.Fatalf("effect = %s, want the reason %s", testnode.FormatEffect(ended), c.reason)
			}
			if name == "revoked" {
				_, err := r.UserClient("operator").Revoke(t.Context(), wire.EffectReasonRequest{EffectID: first.EffectID})
				testnode.WantRefusal(t, err, wire.TooLate)
			}
			close(unblock)
			// The first effect was already claimed.
			testnode.WantSettled(t, r.AwaitOutcome(first.EffectID), events.OutcomeSucceeded)
			r.CheckBudget(0, 5, 0)
			s.CheckSends(t, 1)
			entries := testnode.ReadAll(t, r.AttachLog())
			if n := testnode.CountEvents(entries, events.TypeDispatched, second.EffectID); n != 0 {
				t.Fatalf("%d claims", n)
			}
			testnode.FoldAndCheck(t, entries)
		})
	}
}

// An effect that has expired is reported as expired immediately, and the ledger automatically
// records the expiry in the log within a few seconds.
func TestExpiryIsVisibleImmediatelyAndRecorded(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	request := testnode.NewChargeRequest("r", "c", 5)
	var e wire.Effect
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the request may expire before it arrives.
	for lifetime := 500 * time.Millisecond; testnode.RefusalCode(err) == wire.Expired; lifetime *= 2 {
		request.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		e, err = r.UserClient("producer").Prepare(t.Context(), request)
	}
	if err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	testnode.Eventually(t, "it shows as expired", func() bool { e = r.GetEffect(e.EffectID); return e.State == wire.StateRefused })
	if e.Reason != events.ReasonExpired || e.Permit.State != wire.PermitExpired {
		t.Fatal(testnode.FormatEffect(e))
	}
	_, err = r.UserClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", "c")})
	testnode.WantRefusal(t, err, wire.Expired)
	testnode.Eventually(t, "the ledger records it", func() bool {
		return testnode.CountEvents(testnode.ReadAll(t, r.AttachLog()), events.TypeRefused, e.EffectID) == 1
	})
	s.CheckSends(t, 0)
}

// A reconciliation attempt ends when its deadline passes. If the node is killed during an attempt,
// the attempt is recorded as inconclusive at the next startup. In both cases, the effect's state is
// unchanged (specification section 9).
func TestReconcileAttemptsEndOnDeadlineOrRestart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	asked := s.MakeQueriesHang()
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	n := 0 // number of attempts
	for observed := false; !observed; n++ {
		after, err := r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, DeadlineMS: 2000 << n})
		if err != nil || after.State != wire.StateUnknown || len(after.Attempts) != n+1 || after.Attempts[n].Result != events.AttemptInconclusive {
			t.Fatalf("got %v, %s; want an unknown effect with one more inconclusive attempt", err, testnode.FormatEffect(after))
		}
		select {
		case <-asked:
			observed = true
		default: // on a slow machine, the deadline may pass before the query is sent
		}
	}
	r.Stop()

	p := r.Serve()
	o := p.ConnectAsUser(t, r, "operator")
	go func() { _, _ = o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}) }()
	testnode.Receive(t, "the service is queried", asked)
	_, err := o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
	testnode.WantRefusal(t, err, wire.AttemptInProgress)
	p.Kill()

	r.Start()
	var after wire.Effect
	testnode.Eventually(t, "the attempt has ended", func() bool { after = r.GetEffect(e.EffectID); return after.Attempts[n].Result != "" })
	if len(after.Attempts) != n+1 || after.Attempts[n].Result != events.AttemptInconclusive || after.State != wire.StateUnknown {
		t.Fatalf("effect = %s, want unknown with one more inconclusive attempt", testnode.FormatEffect(after))
	}
	// A graceful shutdown also ends the current reconciliation attempt.
	o = r.NewClient("operator")
	go func() { _, _ = o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}) }()
	testnode.Receive(t, "the service is queried", asked)
	r.Restart()
	after = r.GetEffect(e.EffectID)
	if len(after.Attempts) != n+2 || after.Attempts[n+1].Result != events.AttemptInconclusive {
		t.Fatalf("effect = %s, want a second inconclusive attempt", testnode.FormatEffect(after))
	}
	r.CheckBudget(5, 0, 5)
	s.CheckSends(t, 1)
}
