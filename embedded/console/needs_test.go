package console_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

const hideFromApproversPolicy = `forbid (principal in Role::"approver", action == Action::"observe", resource);`

const cancelWebhookYAML = `
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK, header: X-Signature}
  key: request.json.key
  rules: [{when: request.json.type == "canceled", outcome: failed, final: true}]
`

const hookSecret = "hook-secret"

// postWebhook delivers a signed webhook for an operation.
func (f *fixture) postWebhook(operation, body string) {
	f.Helper()
	mac := hmac.New(sha256.New, []byte(hookSecret))
	mac.Write([]byte(body))
	r, err := http.NewRequestWithContext(f.Context(), http.MethodPost, f.node.Ready().APIURL+"/hooks/"+operation, strings.NewReader(body))
	if err != nil {
		f.Fatal(err)
	}
	r.Header.Set("X-Signature", hex.EncodeToString(mac.Sum(nil)))
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		f.Fatalf("webhook status = %d, want 200", response.StatusCode)
	}
}

func TestContradictionNeedsAttention(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += hideFromApproversPolicy
		w.writeFile("secrets/HOOK", hookSecret)
		w.writeFile("operations/bill.yaml", strings.NewReplacer("name: charge", "name: bill", "secrets: [", "secrets: [HOOK, ").Replace(payments.Contract(w.service.URL))+cancelWebhookYAML)
	})
	x, err := w.submit("shop", "bill", "one", map[string]any{"account": "alice", "amount": 100}, wire.WaitTerminal)
	if x.Outcome != events.OutcomeSucceeded {
		t.Fatal(x.State, err)
	}
	b := w.newSignedInBrowser("operator")
	b.assertPage("/", "Nothing needs you")

	w.postWebhook("bill", fmt.Sprintf(`{"type":"canceled","key":%q}`, x.IdempotencyKey))
	b.assertPage("/", "1 effect is contradicted", string(x.EffectID), "recorded: succeeded; later evidence: failed", "!Nothing needs you")
	w.newSignedInBrowser("approver").assertPage("/", "an effect that you may not read is contradicted", "!"+string(x.EffectID), "!account/alice")
}

// If an approved effect is admitted but then expires during an outage, it is settled as `no_effect`
// and listed on the home page.
func TestApprovedEffectIsListedWhenItExpiresAfterAdmission(t *testing.T) {
	t.Parallel()
	w := newFixture(t, withParcels(fmt.Sprintf("http://127.0.0.1:%d/", porttest.Free(t))), func(w *fixture) {
		w.config += "permit_ttl: 2s\n"
		w.policy += `forbid (principal, action == Action::"commit", resource == Operation::"parcel");`
	})
	a := w.newPasskeyApprover("approver")
	x := w.sendParcel(wire.WaitNone)
	a.sign(a.getSigningPage(x))
	x = w.awaitTerminal(x)
	if x.Outcome != events.OutcomeNoEffect || x.Reason != events.ReasonExpired {
		t.Fatalf("want an expired admission: %s", events.CanonicalOf(x))
	}
	w.assertText(w.newSignedInBrowser("operator").mustGetPage("/"), `id="lapsed"`, "parcel")
}

// The details of an operation's failed sends are shown only to users who are allowed to see all of
// that operation's effects.
func TestFailureDetailsRequireAccessToAllEffects(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) { w.policy += hideFromApproversPolicy })
	for i := range 3 {
		w.payWithLostResponse("r", fmt.Sprint(i), "alice", 100)
	}
	operator, approver := w.newSignedInBrowser("operator"), w.newSignedInBrowser("approver")
	for _, path := range []string{"/", "/operations/charge"} {
		operator.assertPage(path, "The last 3 sends</b> got no usable response, which does not prove that nothing happened.", "The latest failure: ")
		approver.assertPage(path, "The latest sends got no usable response.", "!3 sends", "!This began")
	}
	operator.assertPage("/operations", "no usable response")
}

func TestErrorPagesUseSentences(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.newSignedInBrowser("auditor")
	for path, want := range map[string][2]string{
		"/task?id=nothing": {"Nothing was found", "No such task."},
		"/?at=yesterday":   {"The request is not valid", "a duration such as 30m"},
	} {
		_, page := b.get(path)
		w.assertText(page, `id="main"`, "%s", want[0])
		w.assertText(page, `id="main"`, "%s", want[1])
	}
}
