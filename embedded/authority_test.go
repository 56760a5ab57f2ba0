package embedded_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If an effect loses its authorization for any reason before a dispatcher claims it, the effect is
// not sent and its budget is released. Once the effect has been claimed, it is too late to prevent
// the send (specification sections 8, 11).
func TestLosingAuthorizationBeforeClaimPreventsSend(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end    func(*fixture, events.EffectID) error
		reason events.Reason
	}{
		"revoked": {func(r *fixture, id events.EffectID) error {
			_, err := r.userClient("operator").Revoke(r.Context(), wire.EffectReasonRequest{EffectID: id, Reason: "test"})
			return err
		}, events.ReasonRevoked},
		"withdrawn": {func(r *fixture, id events.EffectID) error {
			_, err := r.userClient("producer").Withdraw(r.Context(), wire.EffectReasonRequest{EffectID: id, Reason: "test"})
			return err
		}, events.ReasonWithdrawn},
		"task closed": {func(r *fixture, _ events.EffectID) error {
			_, err := r.userClient("operator").TaskClose(r.Context(), wire.TaskCloseRequest{TaskID: "shop"})
			return err
		}, events.ReasonTaskClosed},
		"policy changed": {func(r *fixture, _ events.EffectID) error {
			r.writeFile("policy.cedar", `permit (principal, action == Action::"observe", resource);`)
			return r.node.Reload(r.Context())
		}, events.ReasonPolicyDenied},
		"user removed": {func(r *fixture, _ events.EffectID) error {
			if err := r.openHome().RemoveUser("main", "producer"); err != nil {
				return err
			}
			return r.node.Reload(r.Context())
		}, events.ReasonPolicyDenied},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			r := startFixture(t, s, "concurrency: 32", "concurrency: 1")
			arrived, unblock := s.holdResponses()
			first := r.submitNoWait("r", "first")
			receive(t, "the first send arrives", arrived)
			second := r.submitNoWait("r", "second")
			if second.State != wire.StateAdmitted {
				t.Fatalf("second effect = %s, want admitted", formatEffect(second))
			}
			if err := c.end(r, second.EffectID); err != nil {
				t.Fatal(err)
			}
			ended := r.awaitOutcome(second.EffectID)
			wantSettled(t, ended, events.OutcomeNoEffect)
			if ended.Reason != c.reason {
				t.Fatalf("effect = %s, want the reason %s", formatEffect(ended), c.reason)
			}
			if name == "revoked" {
				_, err := r.userClient("operator").Revoke(t.Context(), wire.EffectReasonRequest{EffectID: first.EffectID})
				wantRefusal(t, err, wire.TooLate)
			}
			close(unblock)
			// The first effect was already claimed.
			wantSettled(t, r.awaitOutcome(first.EffectID), events.OutcomeSucceeded)
			r.checkBudget(0, 5, 0)
			s.checkSends(t, 1)
			entries := readAll(t, r.attachLog())
			if n := countEvents(entries, events.TypeDispatched, second.EffectID); n != 0 {
				t.Fatalf("%d claims", n)
			}
			foldAndCheck(t, entries)
		})
	}
}

// An effect that has expired is reported as expired immediately, and the ledger automatically
// records the expiry in the log within a few seconds.
func TestExpiryIsVisibleImmediatelyAndRecorded(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	request := newChargeRequest("r", "c", 5)
	var e wire.Effect
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the request may expire before it arrives.
	for lifetime := 500 * time.Millisecond; refusalCode(err) == wire.Expired; lifetime *= 2 {
		request.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		e, err = r.userClient("producer").Prepare(t.Context(), request)
	}
	if err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, formatEffect(e))
	}
	eventually(t, "it shows as expired", func() bool { e = r.getEffect(e.EffectID); return e.State == wire.StateRefused })
	if e.Reason != events.ReasonExpired || e.Permit.State != wire.PermitExpired {
		t.Fatal(formatEffect(e))
	}
	_, err = r.userClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: newSealedContext("r", "c")})
	wantRefusal(t, err, wire.Expired)
	eventually(t, "the ledger records it", func() bool { return countEvents(readAll(t, r.attachLog()), events.TypeRefused, e.EffectID) == 1 })
	s.checkSends(t, 0)
}

// A reconciliation attempt ends when its deadline passes. If the node is killed during an attempt,
// the attempt is recorded as inconclusive at the next startup. In both cases, the effect's state is
// unchanged (specification section 9).
func TestReconcileAttemptsEndOnDeadlineOrRestart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	asked := s.makeQueriesHang()
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	n := 0 // number of attempts
	for observed := false; !observed; n++ {
		after, err := r.userClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, DeadlineMS: 2000 << n})
		if err != nil || after.State != wire.StateUnknown || len(after.Attempts) != n+1 || after.Attempts[n].Result != events.AttemptInconclusive {
			t.Fatalf("got %v, %s; want an unknown effect with one more inconclusive attempt", err, formatEffect(after))
		}
		select {
		case <-asked:
			observed = true
		default: // on a slow machine, the deadline may pass before the query is sent
		}
	}
	r.stop()

	p := r.serve()
	o := p.connectAsUser(t, r, "operator")
	go func() { _, _ = o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}) }()
	receive(t, "the service is queried", asked)
	_, err := o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
	wantRefusal(t, err, wire.AttemptInProgress)
	p.kill()

	r.start()
	var after wire.Effect
	eventually(t, "the attempt has ended", func() bool { after = r.getEffect(e.EffectID); return after.Attempts[n].Result != "" })
	if len(after.Attempts) != n+1 || after.Attempts[n].Result != events.AttemptInconclusive || after.State != wire.StateUnknown {
		t.Fatalf("effect = %s, want unknown with one more inconclusive attempt", formatEffect(after))
	}
	// A graceful shutdown also ends the current reconciliation attempt.
	o = r.newClient("operator")
	go func() { _, _ = o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}) }()
	receive(t, "the service is queried", asked)
	r.restart()
	if after = r.getEffect(e.EffectID); len(after.Attempts) != n+2 || after.Attempts[n+1].Result != events.AttemptInconclusive {
		t.Fatalf("effect = %s, want a second inconclusive attempt", formatEffect(after))
	}
	r.checkBudget(5, 0, 5)
	s.checkSends(t, 1)
}
