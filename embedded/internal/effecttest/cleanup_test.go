package effecttest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const eraseContract = `
name: erase
version: 1
payload: plain
input: {type: object, required: [id], properties: {id: {type: string}}}
resource: account/${payload.id}
exposes: [id]
cost: {}
audit: [receipt]
cleanup: [hold]
adapter: {kind: http, method: DELETE, url: "URL/accounts/${payload.id}", body: none}
precondition: {header: If-Match, from: precondition.etag, required: true}
idempotency: {scope: account, concurrent: true, format: '"${uuid}"'}
outcomes:
  - {when: response.status == 200, outcome: succeeded, audit: {receipt: response.json.receipt}, cleanup: {hold: response.json.hold == "released"}}
reconcile:
  query: {url: "URL/erasures?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, audit: {receipt: response.json.receipt}, cleanup: {hold: response.json.hold == "released"}}
`

// An effect that succeeded but still needs cleanup stays unknown until the service reports that the
// cleanup is done. The test also checks that the service receives the idempotency key in the format
// that it requires, and that the DELETE request does not have a body.
func TestSuccessRequiresCleanup(t *testing.T) {
	t.Parallel()
	var hold, sent, asked atomic.Value
	hold.Store("held")
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodDelete {
			sent.Store(fmt.Sprintf("%s|%s|%s|%d|%v|%s", r.URL.Path, r.Header.Get("Idempotency-Key"), r.Header.Get("If-Match"), len(body), r.TransferEncoding, r.Header.Get("Content-Type")))
		} else {
			asked.Store(r.URL.Query().Get("key"))
		}
		fmt.Fprintf(w, `{"receipt":"er-7","hold":%q}`, hold.Load())
	}))
	defer s.Close()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("operations/erase.yaml", strings.ReplaceAll(eraseContract, "URL", s.URL))
	r.Start()
	r.OpenTask("shop", 100)
	ask := wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "erase", Payload: events.Raw(`{"id":"a-1"}`), SealedContext: testnode.NewSealedContext("r", "c")},
		Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	if _, err := r.UserClient("producer").Submit(t.Context(), ask); testnode.RefusalCode(err) != wire.PreconditionRequired {
		t.Fatalf("Submit = %v, want precondition_required", err)
	}
	ask.Precondition = events.Raw(`{"etag":"v3"}`)
	e, err := r.UserClient("producer").Submit(t.Context(), ask)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, e, events.ReasonUnclassified)
	if !strings.Contains(e.Unknown.Evidence.Detail, "cleanup.hold does not evaluate to true") {
		t.Errorf("effect = %s, want a detail about cleanup.hold", testnode.FormatEffect(e))
	}
	if !regexp.MustCompile(`^"[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"$`).MatchString(e.KeySent) {
		t.Errorf("key %s", e.KeySent)
	}
	if want := "/accounts/a-1|" + e.KeySent + "|v3|0|[]|"; sent.Load() != want {
		t.Errorf("sent %s, want %s", sent.Load(), want)
	}
	for _, now := range []string{"held", "released"} {
		hold.Store(now)
		if e, err = r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}); err != nil {
			t.Fatal(err)
		}
		if (e.State == wire.StateSettled) != (now == "released") {
			t.Fatalf("effect = %s, want it settled only once the hold is released; the hold is %q", testnode.FormatEffect(e), now)
		}
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if found, err := r.UserClient("operator").Get(t.Context(), wire.GetRequest{IdempotencyKey: e.KeySent}); err != nil || found.EffectID != e.EffectID {
		t.Errorf("lookup by the key that was sent: %v %s", err, found.EffectID)
	}
	if asked.Load() != e.KeySent || !strings.Contains(string(e.Evidence.Named), `"audit":{"receipt":"er-7"}`) {
		t.Errorf("queried key %s: %s", asked.Load(), testnode.FormatEffect(e))
	}
}
