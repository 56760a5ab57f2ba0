package effecttest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An effect is not sent if its secret has changed since the permit was issued, because the new
// secret might belong to a different account. The test also checks that a new request uses the new
// secret, and that the log does not contain anything that could be used to guess a secret.
func TestEffectIsNotSentIfSecretChangesAfterPermit(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, "adapter: {", "secrets: [CHARGE_KEY]\nadapter: {headers: {Authorization: \"Bearer ${secret.CHARGE_KEY}\"}, ")
	r.WriteFile("secrets/CHARGE_KEY", "first")
	r.Start()
	r.OpenTask("shop", 1000)
	p := r.UserClient("producer")
	held, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil || held.State != wire.StatePermitted {
		t.Fatal(err, testnode.FormatEffect(held))
	}
	r.WriteFile("secrets/CHARGE_KEY", "second")
	if _, err := p.Admit(t.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")}); err != nil {
		t.Fatal(err)
	}
	var after wire.Effect
	testnode.Eventually(t, "the effect is terminal", func() bool { after = r.GetEffect(held.EffectID); return after.State.Terminal() })
	testnode.WantSettled(t, after, events.OutcomeNoEffect)
	if after.Reason != events.ReasonCredentialChanged || !strings.Contains(after.Evidence.Detail, "one of the operation's secrets changed") {
		t.Fatal(testnode.FormatEffect(after))
	}
	s.CheckSends(t, 0)
	testnode.WantSettled(t, r.Submit("r", "again"), events.OutcomeSucceeded)
	if got := s.Sends()[0].Header.Get("Authorization"); got != "Bearer second" {
		t.Fatalf("sent %q", got)
	}

	entries := testnode.ReadAll(t, r.AttachLog())
	testnode.MustAudit(t, entries)
	text, err := os.ReadFile(filepath.Join(r.Dir, "operations", "charge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	contract, err := operation.Compile("charge.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	guess := contract.Credential(func(string) (string, bool) { return "second", true })
	for _, e := range entries {
		if strings.Contains(string(e.Body), string(guess)) {
			t.Errorf("entry %d lets a reader confirm a guess of the secret", e.Seq)
		}
	}
}

// "Not found" proves nothing if the query's own secret was replaced at any time after the permit,
// because the new value might belong to a different account.
func TestAbsenceRequiresTheQuerySecretOfThePermit(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	books := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"items":[]}`) }))
	t.Cleanup(books.Close)
	r := testnode.New(t, s, `query: {method: GET, url: "URL`, `not_found_is_conclusive: true
  settling_window: 1ms
  query: {headers: {Authorization: "Bearer ${secret.READ_KEY}"}, url: "`+books.URL, "adapter: {", "secrets: [READ_KEY]\nadapter: {")
	r.WriteFile("secrets/READ_KEY", "first")
	r.Start()
	r.OpenTask("shop", 1000)
	p := r.UserClient("producer")
	sentBefore := r.Submit("r", "before")
	sentAfter, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", "after", 5))
	if err != nil {
		t.Fatal(err)
	}
	r.WriteFile("secrets/READ_KEY", "second")
	if _, err := p.Admit(t.Context(), wire.AdmitRequest{EffectID: sentAfter.EffectID, BindingDigest: sentAfter.BindingDigest, SealedContext: testnode.NewSealedContext("r", "after")}); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the effect is unknown", func() bool { return r.GetEffect(sentAfter.EffectID).State == wire.StateUnknown })
	reconcile := func(id events.EffectID) wire.Effect {
		e, err := r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id})
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	ids := []events.EffectID{sentBefore.EffectID, sentAfter.EffectID}
	for _, id := range ids {
		if e := reconcile(id); e.State != wire.StateUnknown || !strings.Contains(e.Attempts[0].Evidence.Detail, "secrets have changed") {
			t.Fatalf("effect = %s, want unknown because the secrets have changed", testnode.FormatEffect(e))
		}
	}
	r.WriteFile("secrets/READ_KEY.previous", "first")
	time.Sleep(time.Millisecond) // the settling window
	for _, id := range ids {
		testnode.WantSettled(t, reconcile(id), events.OutcomeNoEffect)
	}
	testnode.MustAudit(t, testnode.ReadAll(t, r.AttachLog()))
}
