package effecttest

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// allowResubmitEdit is a contract edit that allows resending with the same key.
const allowResubmitEdit = "reconcile:\n  resubmit_same_key: true\n"

// resubmit makes one attempt to reconcile the effect by resending its request with the same
// idempotency key.
func resubmit(r *testnode.Fixture, id events.EffectID) (wire.Effect, error) {
	return r.UserClient("operator").Reconcile(r.Context(), wire.ReconcileRequest{EffectID: id, Method: events.MethodResubmitSameKey})
}

// checkSendCountForKey checks that the service has received exactly `want` requests with the given
// idempotency key.
func checkSendCountForKey(t testing.TB, s *testnode.Service, key events.IdempotencyKey, want int) {
	t.Helper()
	if n := s.RequestCount(key); n != want {
		t.Fatalf("%d sends of the key, want %d", n, want)
	}
}

// If the contract declares resubmission safe, the request is resent with the same key. The service
// executes the request only once, and the response settles the effect.
func TestResubmitWithSameKeySettlesEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s, "reconcile:\n", allowResubmitEdit)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	if left := e.IdempotencyUntil.Sub(e.UpdatedAt); left < 23*time.Hour || left > 24*time.Hour {
		t.Fatalf("the key is retained for %s", left)
	}
	lostAgain, err := resubmit(r, e.EffectID)
	if err != nil || lostAgain.State != wire.StateUnknown || lostAgain.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatal(err, testnode.FormatEffect(lostAgain))
	}
	s.SetHandler(nil)
	settled, err := resubmit(r, e.EffectID)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	if settled.Reason != events.ReasonReconciled || settled.Evidence.Source != string(events.MethodResubmitSameKey) || settled.Attempts[1].Result != events.AttemptConclusive {
		t.Fatal(testnode.FormatEffect(settled))
	}
	r.CheckBudget(0, 5, 0)
	checkSendCountForKey(t, s, e.IdempotencyKey, 3)
	for _, send := range s.Sends() {
		if send.Key != string(e.IdempotencyKey) {
			t.Fatal("a request had a different key")
		}
	}
	if total := s.TotalCharged(); total != 5 {
		t.Fatalf("charged %d", total)
	}
}

// A rejected resubmission proves nothing about the first request, unless the contract has a rule
// for that response.
func TestRejectedResubmissionIsInconclusiveByDefault(t *testing.T) {
	t.Parallel()
	for edit, outcome := range map[string]events.Outcome{
		allowResubmitEdit: events.OutcomeUnknown,
		allowResubmitEdit + "  resubmit_rules:\n    - {when: response.status == 400, outcome: no_effect}\n": events.OutcomeNoEffect,
	} {
		s := testnode.NewService(t)
		s.SetHandler(testnode.DropConnection)
		r := testnode.Start(t, s, "reconcile:\n", edit, "outcomes:\n", "outcomes:\n  - {when: response.status == 400, outcome: no_effect}\n")
		e := r.Submit("r", "c")
		s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
		after, err := resubmit(r, e.EffectID)
		if err != nil || after.Outcome != outcome {
			t.Fatalf("got %v, %s; want the outcome %s", err, testnode.FormatEffect(after), outcome)
		}
	}
}

// Nothing is resent if the contract does not allow it, if the service may have forgotten the key,
// or if the credential has changed since the claim.
func TestUnsafeResubmitIsRefused(t *testing.T) {
	t.Parallel()
	secret := func(r *testnode.Fixture, value string) { r.WriteFile("secrets/CHARGE_KEY", value) }
	keyed := []string{"adapter: {", "secrets: [CHARGE_KEY]\nadapter: {headers: {Authorization: \"Bearer ${secret.CHARGE_KEY}\"}, "}
	for name, c := range map[string]struct {
		edits  []string
		before func(*testnode.Fixture)
		code   wire.Code
	}{
		"not declared": {code: wire.ReconciliationUnsupported},
		"forgotten":    {edits: []string{"reconcile:\n", allowResubmitEdit, "retention: 24h", "retention: 89s"}, code: wire.IdempotencyWindowExpired},
		"another credential": {edits: append(keyed, "reconcile:\n", allowResubmitEdit), code: wire.ReconciliationUnsupported,
			before: func(r *testnode.Fixture) { secret(r, "second") }},
	} {
		t.Run(name, func(t *testing.T) {
			s := testnode.NewService(t)
			s.SetHandler(testnode.DropConnection)
			r := testnode.New(t, s, c.edits...)
			secret(r, "first")
			r.Start()
			r.OpenTask("shop", 1000)
			e := r.Submit("r", "c")
			testnode.WantUnknown(t, e, events.ReasonResponseLost)
			if c.before != nil {
				c.before(r)
			}
			_, err := resubmit(r, e.EffectID)
			testnode.WantRefusal(t, err, c.code)
			checkSendCountForKey(t, s, e.IdempotencyKey, 1)
			if after := r.GetEffect(e.EffectID); len(after.Attempts) != 0 {
				t.Fatalf("effect = %s, want no attempts", testnode.FormatEffect(after))
			}
		})
	}
}

// If the process is killed during a resubmission, the attempt ends as inconclusive, and a restart
// does not resend.
func TestKillDuringResubmissionIsInconclusive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s, "reconcile:\n", allowResubmitEdit+"  not_found_is_conclusive: true\n  settling_window: 1ms\n")
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	r.Stop()
	arrived, _ := s.HoldResponses()
	p := r.Serve()
	go func() {
		_, _ = p.ConnectAsUser(t, r, "operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, Method: events.MethodResubmitSameKey})
	}()
	testnode.Receive(t, "it is sent again", arrived)
	p.Kill()
	s.SetHandler(nil)
	r.Start()
	var after wire.Effect
	testnode.Eventually(t, "the attempt has ended", func() bool { after = r.GetEffect(e.EffectID); return after.Attempts[0].Result != "" })
	if after.State != wire.StateUnknown || after.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatalf("effect = %s, want unknown with an inconclusive attempt", testnode.FormatEffect(after))
	}
	checkSendCountForKey(t, s, e.IdempotencyKey, 2)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	checkSendCountForKey(t, s, e.IdempotencyKey, 2)
}

// An effect that runs a program can also be resubmitted with the same idempotency key, if its
// contract allows resubmission.
func TestExecEffectCanBeResubmitted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, mark := filepath.Join(dir, "p"), filepath.Join(dir, "mark")
	text := "#!/bin/sh\nif mkdir " + mark + "; then kill -9 $$; fi\necho \"{\\\"id\\\": \\\"$EFFECTD_IDEMPOTENCY_KEY\\\"}\"\n"
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	r := testnode.New(t, testnode.NewService(t), "adapter: {kind: http, method: POST, url: URL/charges}",
		"adapter: {kind: exec, guarantees: its books, argv: ["+program+"], sha256: "+string(events.DigestBytes([]byte(text)))+"}",
		"header: Idempotency-Key, ", "", "response.status in [200, 201]", "response.status == 0", ", cost: {usd_cents: response.json.amount}", "", "reconcile:\n", allowResubmitEdit)
	r.Start()
	r.OpenTask("shop", 1000)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonAdapterError)
	settled, err := resubmit(r, e.EffectID)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	if settled.ProviderRef != string(e.IdempotencyKey) {
		t.Fatal(testnode.FormatEffect(settled))
	}
}

// If the contract sets `reconcile.auto`, unknown effects are reconciled automatically, and the
// system is recorded as the actor. The resulting log passes verification.
func TestUnknownEffectIsReconciledAutomatically(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s, "reconcile:\n", "reconcile:\n  auto: true\n")
	e := r.Submit("r", "c")
	testnode.Eventually(t, "it is settled", func() bool { return r.GetEffect(e.EffectID).State == wire.StateSettled })
	settled := r.GetEffect(e.EffectID)
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	s.CheckSends(t, 1)
	var by []events.Actor
	for _, entry := range testnode.ReadAll(t, r.AttachLog()) {
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.ReconcileStarted); ok {
				by = append(by, ev.Actor, d.AuthorizedBy)
			}
		}
	}
	if len(by) != 2 || by[0] != events.SystemActor || by[1] != events.SystemActor || len(settled.Attempts) != 1 {
		t.Fatalf("attempts by %v", by)
	}
	r.Stop()
	r.Verify(r.ReadStoredLog())
}
