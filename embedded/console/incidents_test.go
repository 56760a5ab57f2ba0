package console_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// Resending an effect requires confirmation, and the form for settling an effect does not preselect
// an outcome.
func TestRiskyActionsNeedConfirmation(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	x := w.payWithLostResponse("r", "1", "alice", 100)
	b := w.newSignedInBrowser("operator")
	b.assertPage("/effects/"+string(x.EffectID), `name="outcome" value="failed" required>`, "may have reached the service")
	_, page := b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"resubmit"}, "effect": {string(x.EffectID)}})
	if sends := w.service.Sent(string(x.IdempotencyKey)); sends != 1 {
		t.Fatalf("%d sends before the confirmation", sends)
	}
	form := parseHiddenFields(page, `action="/act"`)
	form.Set("do", "resubmit")
	_, page = b.post("/act", form)
	w.assertText(page, "", "Resend with the same key: 1 succeeded")
}

// A bulk query skips effects whose contract does not define a query, and reports them as skipped.
func TestBulkQuerySkipsEffectsWithoutQuerySupport(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	w := newFixture(t, withParcels(service.URL))
	w.sendParcel(wire.WaitTerminal)
	w.payWithLostResponse("r", "1", "alice", 100)
	b := w.newSignedInBrowser("operator")
	_, page := b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"reconcile"}, "all": {"1"}, "state": {"unknown"}})
	w.assertText(page, "", "Query the service: 1 effect, USD 1.00?")
	w.assertText(page, "", "Left out: 1 effect")
}

// Only an operator can create a pause, and a pause with a malformed scope is rejected. While a
// pause is active, it is shown on every page.
func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.openSubtask("shop", "till", 1000)
	b, auditor := w.newSignedInBrowser("operator"), w.newSignedInBrowser("auditor")
	request := func(as *browser, do, scope string) int {
		status, _ := as.post("/pause", url.Values{"token": {as.csrfToken()}, "do": {do}, "scope": {scope}, "reason": {"stocktaking"}})
		return status
	}
	for _, scope := range []string{"", "task:", "task", "tenant:other", "run:1"} {
		if status := request(b, "pause", scope); status != http.StatusBadRequest {
			t.Errorf("scope %q: status %d", scope, status)
		}
	}
	if status := request(auditor, "pause", "task:shop"); status != http.StatusForbidden {
		t.Errorf("an auditor's pause: status %d", status)
	}
	b.assertPage("/", "Nothing needs you")
	request(b, "pause", "task:shop")
	b.assertPage("/", "Paused task shop.", "stocktaking", "Resume…", "!Nothing needs you")
	auditor.assertPage("/", "stocktaking", "!Resume…")
	auditor.assertPage("/effects", "<b>Paused:</b> task shop")
	b.assertPage("/task?id=till", "stocktaking")
	b.assertPage("/pause?scope=task:shop", "Resume task shop?")
	request(b, "resume", "task:till")
	b.assertPage("/", "Nothing changed", "stocktaking")
	request(b, "resume", "task:shop")
	b.assertPage("/", "Resumed task shop.", "Nothing needs you")
}
