package embedded_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// allowResubmitEdit is a contract edit that allows resending with the same key.
const allowResubmitEdit = "reconcile:\n  resubmit_same_key: true\n"

// resubmit makes one attempt to reconcile the effect by resending its request with the same
// idempotency key.
func (r *fixture) resubmit(id events.EffectID) (wire.Effect, error) {
	return r.userClient("operator").Reconcile(r.Context(), wire.ReconcileRequest{EffectID: id, Method: events.MethodResubmitSameKey})
}

// checkSendCountForKey checks that the service has received exactly `want` requests with the given
// idempotency key.
func (s *fakePaymentService) checkSendCountForKey(t testing.TB, key events.IdempotencyKey, want int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.requests[string(key)]; n != want {
		t.Fatalf("%d sends of the key, want %d", n, want)
	}
}

// If the contract declares resubmission safe, the request is resent with the same key. The service
// executes the request only once, and the response settles the effect.
func TestResubmitWithSameKeySettlesEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s, "reconcile:\n", allowResubmitEdit)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	if left := e.IdempotencyUntil.Sub(e.UpdatedAt); left < 23*time.Hour || left > 24*time.Hour {
		t.Fatalf("the key is retained for %s", left)
	}
	lostAgain, err := r.resubmit(e.EffectID)
	if err != nil || lostAgain.State != wire.StateUnknown || lostAgain.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatal(err, formatEffect(lostAgain))
	}
	s.setHandler(nil)
	settled, err := r.resubmit(e.EffectID)
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, settled, events.OutcomeSucceeded)
	if settled.Reason != events.ReasonReconciled || settled.Evidence.Source != string(events.MethodResubmitSameKey) || settled.Attempts[1].Result != events.AttemptConclusive {
		t.Fatal(formatEffect(settled))
	}
	r.checkBudget(0, 5, 0)
	s.checkSendCountForKey(t, e.IdempotencyKey, 3)
	for i := range s.headers {
		if s.headers[i].Get("Idempotency-Key") != string(e.IdempotencyKey) {
			t.Fatal("a request had a different key")
		}
	}
	if total := s.totalCharged(); total != 5 {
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
		s := newService(t)
		s.setHandler(dropConnection)
		r := startFixture(t, s, "reconcile:\n", edit, "outcomes:\n", "outcomes:\n  - {when: response.status == 400, outcome: no_effect}\n")
		e := r.submit("r", "c")
		s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
		after, err := r.resubmit(e.EffectID)
		if err != nil || after.Outcome != outcome {
			t.Fatalf("got %v, %s; want the outcome %s", err, formatEffect(after), outcome)
		}
	}
}

// Nothing is resent if the contract does not allow it, if the service may have forgotten the key,
// or if the credential has changed since the claim.
func TestUnsafeResubmitIsRefused(t *testing.T) {
	t.Parallel()
	secret := func(r *fixture, value string) { r.writeFile("secrets/CHARGE_KEY", value) }
	keyed := []string{"adapter: {", "secrets: [CHARGE_KEY]\nadapter: {headers: {Authorization: \"Bearer ${secret.CHARGE_KEY}\"}, "}
	for name, c := range map[string]struct {
		edits  []string
		before func(*fixture)
		code   wire.Code
	}{
		"not declared": {code: wire.ReconciliationUnsupported},
		"forgotten":    {edits: []string{"reconcile:\n", allowResubmitEdit, "retention: 24h", "retention: 89s"}, code: wire.IdempotencyWindowExpired},
		"another credential": {edits: append(keyed, "reconcile:\n", allowResubmitEdit), code: wire.ReconciliationUnsupported,
			before: func(r *fixture) { secret(r, "second") }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			s.setHandler(dropConnection)
			r := newFixture(t, s, c.edits...)
			secret(r, "first")
			r.start()
			r.openTask("shop", 1000)
			e := r.submit("r", "c")
			wantUnknown(t, e, events.ReasonResponseLost)
			if c.before != nil {
				c.before(r)
			}
			_, err := r.resubmit(e.EffectID)
			wantRefusal(t, err, c.code)
			s.checkSendCountForKey(t, e.IdempotencyKey, 1)
			if after := r.getEffect(e.EffectID); len(after.Attempts) != 0 {
				t.Fatalf("effect = %s, want no attempts", formatEffect(after))
			}
		})
	}
}

// If the process is killed during a resubmission, the attempt ends as inconclusive, and a restart
// does not resend.
func TestKillDuringResubmissionIsInconclusive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s, "reconcile:\n", allowResubmitEdit+"  not_found_is_conclusive: true\n")
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	r.stop()
	arrived, _ := s.holdResponses()
	p := r.serve()
	go func() {
		_, _ = p.connectAsUser(t, r, "operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, Method: events.MethodResubmitSameKey})
	}()
	receive(t, "it is sent again", arrived)
	p.kill()
	s.setHandler(nil)
	r.start()
	var after wire.Effect
	eventually(t, "the attempt has ended", func() bool { after = r.getEffect(e.EffectID); return after.Attempts[0].Result != "" })
	if after.State != wire.StateUnknown || after.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatalf("effect = %s, want unknown with an inconclusive attempt", formatEffect(after))
	}
	s.checkSendCountForKey(t, e.IdempotencyKey, 2)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	s.checkSendCountForKey(t, e.IdempotencyKey, 2)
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
	r := newFixture(t, newService(t), "adapter: {kind: http, method: POST, url: URL/charges}",
		"adapter: {kind: exec, guarantees: its books, argv: ["+program+"], sha256: "+string(events.DigestBytes([]byte(text)))+"}",
		"header: Idempotency-Key, ", "", "response.status in [200, 201]", "response.status == 0", ", cost: {usd_cents: response.json.amount}", "", "reconcile:\n", allowResubmitEdit)
	r.start()
	r.openTask("shop", 1000)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonAdapterError)
	settled, err := r.resubmit(e.EffectID)
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, settled, events.OutcomeSucceeded)
	if settled.ProviderRef != string(e.IdempotencyKey) {
		t.Fatal(formatEffect(settled))
	}
}

// If the contract sets `reconcile.auto`, unknown effects are reconciled automatically, and the
// system is recorded as the actor. The resulting log passes verification.
func TestUnknownEffectIsReconciledAutomatically(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s, "reconcile:\n", "reconcile:\n  auto: true\n")
	e := r.submit("r", "c")
	eventually(t, "it is settled", func() bool { return r.getEffect(e.EffectID).State == wire.StateSettled })
	settled := r.getEffect(e.EffectID)
	wantSettled(t, settled, events.OutcomeSucceeded)
	s.checkSends(t, 1)
	var by []events.Actor
	for _, entry := range readAll(t, r.attachLog()) {
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.ReconcileStarted); ok {
				by = append(by, ev.Actor, d.AuthorizedBy)
			}
		}
	}
	if len(by) != 2 || by[0] != events.SystemActor || by[1] != events.SystemActor || len(settled.Attempts) != 1 {
		t.Fatalf("attempts by %v", by)
	}
	r.stop()
	r.verify(r.readStoredLog())
}
