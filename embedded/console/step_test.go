package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const keylessContract = `{name: pay, version: 1, payload: plain, resource: "invoice/${payload.invoice}", cost: {usd_cents: payload.amount}, input: {type: object},
  exposes: [invoice, amount], adapter: {kind: http, method: POST, url: "URL"}, outcomes: [{when: response.status == 200, outcome: succeeded},
  {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}, {when: response.status == 429, outcome: no_effect, retry: true}]}`

// A keylessFixture has the operation "pay", which has no business key. Its service responds with `status`.
type keylessFixture struct {
	*fixture
	contract     string
	status, paid *atomic.Int64
}

func newKeylessFixture(t *testing.T) keylessFixture {
	f := keylessFixture{status: new(atomic.Int64), paid: new(atomic.Int64)}
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		status := int(f.status.Load())
		if status == http.StatusOK {
			f.paid.Add(1)
		}
		w.WriteHeader(status)
	})
	f.contract = strings.Replace(keylessContract, "URL", service.URL, 1)
	f.fixture = newFixture(t, func(w *fixture) { w.writeFile("operations/pay.yaml", f.contract) })
	return f
}

// request submits USD 9.00 for an invoice, and waits for the given response. Later requests succeed.
func (f keylessFixture) request(invoice string, status int) wire.Effect {
	f.Helper()
	f.status.Store(int64(status))
	defer f.status.Store(http.StatusOK)
	x, err := f.submit("shop", "pay", invoice, map[string]any{"invoice": invoice, "amount": 900}, wire.WaitTerminal)
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// awaitLatest returns the latest attempt of a step once it has ended.
func (f keylessFixture) awaitLatest(x wire.Effect) wire.Effect {
	f.Helper()
	x, err := f.producer.Get(f.Context(), wire.GetRequest{RunID: x.RunID, CausalID: x.CausalID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// supersede corrects a paid invoice to USD 6.00, which is too late.
func (f keylessFixture) supersede(x wire.Effect) {
	f.Helper()
	_, err := f.producer.Submit(f.Context(), wire.SubmitRequest{Replaces: x.EffectID, PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "pay",
		Payload: events.CanonicalOf(map[string]any{"invoice": x.CausalID, "amount": 600}), SealedContext: wire.SealedContext{RunID: &x.RunID, CausalID: &x.CausalID}}})
	if err == nil {
		f.Fatal("the correction was applied, want a refusal")
	}
}

// openConfirmation returns the fields that the confirmation of a retry would post.
func (b *browser) openConfirmation(path string) url.Values {
	b.Helper()
	return parseHiddenFields(b.mustGetPage(path), `method="post" action="/retry"`)
}

func (b *browser) confirmRetry(form url.Values, phrases ...string) {
	b.Helper()
	status, text := b.post("/retry", form)
	checkResponse(b.TB, "retry", status, http.StatusOK, text, phrases...)
}

func TestPageOfAnEarlierAttemptBeginsWithTheStep(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	first, b := w.request("A", http.StatusTooManyRequests), w.newSignedInBrowser("operator")
	b.assertPage(pathOf(first), "This step: not done", "It did not happen", "not charged")
	b.confirmRetry(b.openConfirmation("/retry?effect="+string(first.EffectID)), "Retried 1 step")
	paid := w.awaitLatest(first)
	b.assertPage(pathOf(first), "This step: done", "attempt 1 of 2", pathOf(paid), "!did not happen", "!not charged", "!Retry…", `!value="revoke"`)
	b.assertPage("/effects", "It has a later attempt, and the step is done", "!not charged")
	export := b.mustGetPage("/effects.csv")
	for column, want := range map[string][]string{"outcome": {"succeeded", "no_effect"}, "fate": {"done", "done"}} {
		if got := readColumn(t, export, column); !slices.Equal(got, want) {
			t.Errorf("%s in the export = %q, want %q", column, got, want)
		}
	}
}

func TestSupersededStepShowsBothAmounts(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	x, b := w.request("A", http.StatusOK), w.newSignedInBrowser("operator")
	w.supersede(x)
	b.assertPage(pathOf(x), "done, but its correction came too late", "USD 9.00", "USD 6.00", "Dismiss…", "!Retry…", "!Request again…", `!value="revoke"`)
	b.assertPage("/", "pay: 1 superseded, USD 9.00, correction asks for USD 6.00", "already paid", "!Retry…", "!Request again…")
	b.assertPage("/retry?replace=1&cause=superseded", "Nothing to do", "its producer has corrected it")
}

func TestRetrySkipsAStepThatHasChanged(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	b := w.newSignedInBrowser("operator")
	for replace, status := range map[string]int{"": http.StatusTooManyRequests, "1": http.StatusPaymentRequired} {
		x := w.request("A"+replace, status)
		form := b.openConfirmation("/retry?replace=" + replace + "&effect=" + string(x.EffectID))
		b.act("revoke", x)
		b.confirmRetry(form, "Not confirmed: 1 step", "has changed since it was reviewed")
	}
	dismissed := w.request("B", http.StatusPaymentRequired)
	form := b.openConfirmation("/retry?replace=1&cause=failed")
	if _, err := client.Call[wire.DismissRequest, wire.Effect](t.Context(), w.clientAs("operator"), wire.EffectDismiss,
		wire.DismissRequest{EffectID: dismissed.EffectID, Reason: "paid by hand"}); err != nil {
		t.Fatal(err)
	}
	b.confirmRetry(form, "Not confirmed: 1 step", "has changed since it was reviewed")
}

func TestDeclinedStepCanBeRevoked(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	x, b := w.request("A", http.StatusPaymentRequired), w.newSignedInBrowser("operator")
	b.assertPage(pathOf(x), "Request again…", "!Retry…", `value="revoke"`, "Revoking is permanent")
	b.assertPage("/retry?replace=1&task=nowhere&effect="+string(x.EffectID), "No such task", `!name="effects"`)
	w.newSignedInBrowser("auditor").assertPage(pathOf(x), "An operator can request it again", "!Request again…", `!value="revoke"`)
	b.act("revoke", x)
	b.assertPage(pathOf(x), "decided against", "!Request again…", `!value="revoke"`)
}

func TestKeyIsReleasedWithoutUnique(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	x, o := w.request("A", http.StatusOK), w.newPasskeyApprover("operator")
	o.assertPage(pathOf(x), `name="release_key"`, "!Request again…")
	o.confirm(x, "correct", o.review(x, "correct", "cost.usd_cents", "0", "release_key", "1"))
	o.assertPage(pathOf(x), "This step: undone", "Request again…", "!releasing the business key")
}

func TestRequestAgainNamesTheVersion(t *testing.T) {
	t.Parallel()
	w := newKeylessFixture(t)
	b := w.newSignedInBrowser("operator")
	for i, c := range []struct{ cost, result string }{{"payload.amount", "Requested again: 1 step"}, {`"1"`, "has kept version 2, because version 3 gives"}} {
		x := w.request(fmt.Sprint("A", i), http.StatusPaymentRequired)
		w.writeFile("operations/pay.yaml", strings.NewReplacer("version: 1", fmt.Sprint("version: ", i+2), "payload.amount", c.cost).Replace(w.contract))
		if err := w.node.Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
		path := "/retry?replace=1&effect=" + string(x.EffectID)
		b.assertPage(path, []string{"takes version 2 of pay", "keeps its version"}[i])
		b.confirmRetry(b.openConfirmation(path), c.result)
		if got := w.awaitLatest(x); got.Version != 2 || got.Fate != wire.FateDone {
			t.Errorf("the step is %s under version %d, want done under version 2", got.Fate, got.Version)
		}
	}
}
