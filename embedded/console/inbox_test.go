package console_test

import (
	"encoding/json/v2"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var hiddenInputPattern = regexp.MustCompile(`<input type="hidden" name="([a-z_.]+)" value="([^"]*)">`)

// parseHiddenFields returns the hidden fields of the first form after marker.
func parseHiddenFields(page, marker string) url.Values {
	_, page, _ = strings.Cut(page, marker)
	page, _, _ = strings.Cut(page, "</form>")
	form := url.Values{}
	for _, m := range hiddenInputPattern.FindAllStringSubmatch(page, -1) {
		form.Add(m[1], html.UnescapeString(m[2]))
	}
	return form
}

// An approver is a browser that is signed in as an approver, together with the device that holds
// the approver's passkey.
type approver struct {
	*browser
	device *rehearsal.Device
}

func (f *fixture) newPasskeyApprover(name string) approver {
	a := approver{&browser{fixture: f}, rehearsal.NewDevice(name, f.url)}
	a.register(a.device, f.invite(name))
	return a
}

// getSigningPage returns the HTML of the signing page for the given effects.
func (a approver) getSigningPage(effects ...wire.Effect) string {
	a.Helper()
	q := url.Values{}
	for _, x := range effects {
		q.Add("effect", string(x.EffectID))
	}
	return a.mustGetPage("/approvals/sign?" + q.Encode())
}

// sign signs the statement on the given signing page, submits the signature and returns the result
// page.
func (a approver) sign(page string) string {
	a.Helper()
	form := parseHiddenFields(page, `action="/approvals/sign"`)
	maps.Copy(form, passkeyForm(*a.device.Sign(form.Get("statement"))))
	status, text := a.post("/approvals/sign", form)
	if status == http.StatusSeeOther {
		return a.mustGetPage(a.location)
	}
	return text
}

// awaitTerminal waits until an effect has an outcome, or its admission is refused.
func (f *fixture) awaitTerminal(x wire.Effect) wire.Effect {
	f.Helper()
	x, err := f.clientAs("operator").Get(f.Context(), wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// Three effects in sibling tasks together exceed the parent task's budget. The approver is warned
// before signing. Afterward, the result does not count the third effect as sent, and the home page
// lists that effect (invariant C11).
func TestApprovedEffectOverBudgetIsReportedAsNotSent(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	a := w.newPasskeyApprover("approver")
	w.openTask("trip", 15_000)
	var all []wire.Effect
	for _, name := range []events.TaskID{"a", "b", "c"} {
		w.openSubtask("trip", name, 8000)
		all = append(all, w.pay(name, "r", string(name), string(name), 7000))
	}
	if text := extractPageText(a.getSigningPage(all[:2]...)); strings.Contains(text, "not be sent") || strings.Contains(text, "exceed") {
		t.Errorf("two effects fit, but the page warns:\n%s", text)
	}
	page := a.getSigningPage(all...)
	w.assertText(page, "", "1 of these 3 effects (USD 70.00) would not be sent")
	w.assertText(page, "", "approved again. USD 70.00 charge account/c step c account c 2 without a warning")
	// On a slow machine, the page may time out waiting for the sends, so also accept a result that
	// shows them as still in progress.
	if text := extractPageText(a.sign(page)); !regexp.MustCompile(`Approve: (2 sent, 1 not|.*be(ing)? sent.*, 1 not( sent)?): budget`).MatchString(text) {
		t.Errorf("the result is:\n%s", text)
	}
	home := w.newSignedInBrowser("operator").mustGetPage("/")
	w.assertText(home, `id="unadmitted"`, "1 effect was permitted, but not sent")
	w.assertText(home, `id="unadmitted"`, "account/c")
	w.assertText(home, `id="budgets"`, "3 budgets are nearly spent") // the parent and two children
}

// An approved effect that expires while waiting for budget remains listed on the home page.
func TestExpiredApprovedEffectStaysListed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := newFixture(t, func(w *fixture) { w.config += "permit_ttl: 1s\n" })
	a := w.newPasskeyApprover("approver")
	w.openTask("small", 100)
	x := w.pay("small", "r", "1", "alice", 7000)
	if text := extractPageText(a.sign(a.getSigningPage(x))); !strings.Contains(text, "Result: not sent: budget") {
		t.Errorf("the result is:\n%s", text)
	}
	for deadline := time.Now().Add(waitTimeout); w.awaitTerminal(x).Reason != events.ReasonExpired; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the effect does not expire")
		}
	}
	b := w.newSignedInBrowser("operator")
	w.assertText(b.mustGetPage("/"), `id="lapsed"`, "account/alice")

	// The approved effect must stay listed even after a full page of other effects have expired
	// without being approved or denied.
	for i := range 100 {
		run, step := events.RunID("undecided"), events.CausalID(fmt.Sprint(i))
		var err error
		x, err = w.producer.Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitNone, PrepareRequest: wire.PrepareRequest{TaskID: "shop",
			Operation: "charge", Payload: events.Raw(`{"account":"bob","amount":7000}`), ExpiresInMS: 1000,
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	w.awaitTerminal(x)
	w.assertText(b.mustGetPage("/"), `id="lapsed"`, "account/alice")
}

// An approver who is not allowed to observe effects can still sign approvals for them and see the
// result.
func TestApproverCanSignWithoutObservePermission(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += hideFromApproversPolicy
	})
	x := w.pay("shop", "r", "1", "alice", 6000)
	b := w.newSignedInBrowser("approver") // this approver has not registered a passkey yet
	if status, _ := b.get("/effects/" + string(x.EffectID)); status != http.StatusSeeOther || b.location != "/approvals" {
		t.Errorf("the link of a notification has status %d and leads to %q", status, b.location)
	}
	a := w.newPasskeyApprover("approver")
	w.assertText(a.mustGetPage("/approvals"), "", "USD 60.00 in 1 effect that awaits your approval")
	w.assertText(a.sign(a.getSigningPage(x)), "", "Done: ")
}

const invoiceContract = `
name: invoice
version: 1
payload: plain
input: {type: object}
resource: invoice/${payload.number}
exposes: [number, yen, supplier]
cost: {yen: payload.yen}
unique: {key: "${payload.number}", duplicate: approval}
adapter: {kind: http, method: POST, url: "%s"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`

// When an effect is a duplicate, the signing page shows the original effect. It also shows every
// field, and formats amounts in the currencies that the configuration declares.
func TestSigningPageShowsOriginalOfDuplicate(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<i>down</i>", http.StatusBadGateway) })
	w := newFixture(t, func(w *fixture) {
		w.config += "units: {yen: {currency: JPY, exponent: 0}}\n"
		w.writeFile("operations/invoice.yaml", fmt.Sprintf(invoiceContract, service.URL))
	})
	a := w.newPasskeyApprover("approver")
	_, err := w.clientAs("operator").TaskOpen(t.Context(), wire.TaskOpenRequest{TaskID: "japan", Budgets: events.Amounts{"yen": 100_000},
		Holders: []events.Actor{"main/producer"}, ExpiresInMS: time.Hour.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	payload := map[string]any{"number": "a-7", "yen": 15000, "supplier": "<b>Sato</b>"}
	first, err1 := w.submit("japan", "invoice", "one", payload, wire.WaitTerminal)
	second, err2 := w.submit("japan", "invoice", "two", payload, wire.WaitNone)
	if first.State != wire.StateUnknown || second.State != wire.StatePrepared {
		t.Fatal(first.State, err1, second.State, err2)
	}
	w.assertText(a.mustGetPage("/approvals"), "", "duplicate of an unsettled effect")
	page := a.getSigningPage(second)
	w.assertText(page, "", "JPY 15,000 invoice invoice/a-7 key a-7 An earlier effect for the same business is unsettled")
	w.assertText(page, "", "numbera-7supplier<b>Sato</b>yenJPY 15,000")
	if !strings.Contains(page, "/effects/"+string(first.EffectID)) {
		t.Error("the page does not link to the first effect")
	}
	// The page must show every field of the statement (invariant C7).
	var statement map[string]events.Raw
	if err := json.Unmarshal([]byte(parseHiddenFields(page, `action="/approvals/sign"`).Get("statement")), &statement); err != nil || statement["lifts"] == nil {
		t.Fatal(statement, err)
	}
	for name, value := range statement {
		if want := `"` + name + `":` + string(value); !strings.Contains(strings.ReplaceAll(extractPageText(page), " ", ""), want) {
			t.Errorf("the page does not show %s", want)
		}
	}
	a.sign(page)
	if x := w.awaitTerminal(second); x.Receipt == nil {
		t.Errorf("the approved duplicate was not admitted: %s", events.CanonicalOf(x))
	}
	// The contract does not define a query, so the incident does not offer a query action.
	home := w.newSignedInBrowser("operator").mustGetPage("/")
	w.assertText(home, `id="incident-invoice"`, "2 unknown, JPY 30,000: status 502 Bad Gateway")
	w.assertText(home, `id="incident-invoice"`, "<i>down</i>")
	if strings.Contains(home, `value="reconcile"`) || strings.Contains(home, `value="resubmit"`) {
		t.Error("the incident offers an action that the contract does not support")
	}
}

// After signing in, the user is redirected to the page that they originally requested, but never to
// another site.
func TestSignInRedirectsToRequestedPage(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	signIn := func(b *browser, form url.Values) string {
		t.Helper()
		b.post(strings.TrimPrefix(w.requestSignInLink("operator"), w.url), form)
		return b.location
	}
	b := &browser{fixture: w}
	b.get("/effects?state=unknown")
	b.send(http.MethodGet, "/favicon.ico", nil, "Sec-Fetch-Dest", "image")
	if to := signIn(b, nil); to != "/effects?state=unknown" {
		t.Errorf("the first sign-in leads to %q", to)
	}
	for _, next := range []string{"", "//example.org", `/\example.org`, `/./\example.org`, "/\t/example.org", "https://example.org/", "tasks"} {
		if to := signIn(b, url.Values{"next": {next}}); to != "/" {
			t.Errorf("next=%q leads to %q", next, to)
		}
	}
}

func TestApprovalOfFreeEffectNamesNoAmount(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(f *fixture) {
		f.policy += `forbid (principal, action == Action::"commit", resource == Operation::"free");`
		f.writeFile("operations/free.yaml", strings.NewReplacer("name: note", "name: free", `{notes: "1"}`, "{}", "ROOT", t.TempDir()).Replace(noteContract))
	})
	x, err := w.submit("shop", "free", "1", map[string]any{"text": "milk"}, wire.WaitNone)
	if err != nil {
		t.Fatal(err)
	}
	a := w.newPasskeyApprover("approver")
	pages := a.getSigningPage(x) + a.mustGetPage("/approvals")
	for _, want := range []string{"<h1>Approve 1 effect?</h1>", ">Approve</button>", `"total">1 effect awaits your approval`} {
		if !strings.Contains(pages, want) {
			t.Errorf("want %q in the pages:\n%s", want, pages)
		}
	}
}
