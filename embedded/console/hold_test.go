package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// The console explains a hold, and lets an operator end it. The service requests a long delay, so
// that no probe is sent during the test.
func TestConsoleShowsAndEndsHold(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/parcel.yaml", fmt.Sprintf(parcelContract, service.URL)+"hold_after: 1\n")
	})
	w.sendParcel(wire.WaitTerminal)
	run, step := events.RunID("parcels"), events.CausalID("two")
	x, err := w.clientAs("producer").Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitAdmitted, PrepareRequest: wire.PrepareRequest{TaskID: "shop",
		Operation: "parcel", Payload: events.Raw(`{}`), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
	if err != nil {
		t.Fatal(err)
	}
	w.awaitHeldBy(x, wire.HeldByFailing)

	const why, confirmation = "one effect at a time is sent to test the service", "/pause?scope=operation:parcel&amp;do=resume"
	b := w.newSignedInBrowser("operator")
	b.assertPage("/effects/"+string(x.EffectID), why, "The next attempt is at")
	b.assertPage("/", why, "1 waiting", confirmation)
	b.assertPage("/operations", "1 held")
	b.assertPage("/operations/parcel", why, confirmation)
	w.newSignedInBrowser("approver").assertPage("/", "!"+confirmation)
	b.assertPage("/pause?scope=operation:parcel&do=resume", "1 admitted effect", "can become unknown", `value="resume"`, `!name="reason"`)
	b.submitForm("/pause", url.Values{"token": {b.csrfToken()}, "do": {"resume"}, "scope": {"operation:parcel"}})
	w.awaitHeldBy(x, wire.HeldByRetryAfter)

	b.submitForm("/pause", url.Values{"token": {b.csrfToken()}, "do": {"pause"}, "scope": {"task:shop"}, "reason": {"check"}})
	b.assertPage("/pause?scope=task:shop", "Resume task shop?", "!older version")
	w.writeFile("operations/parcel2.yaml", strings.Replace(fmt.Sprintf(parcelContract, service.URL), "version: 1", "version: 2", 1))
	if err := w.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.assertPage("/pause?scope=task:shop", "older version", "effectd retry --replace --operation parcel")
}

func TestHoldOfOneResourceIsNoOutage(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/parcel.yaml", fmt.Sprintf(parcelContract, service.URL)+"hold_after: 3\nper_resource: {concurrency: 1}\n")
	})
	var last wire.Effect
	for i := range 20 { // more than the tests of any run that does not time out
		last, _ = w.submit("shop", "parcel", fmt.Sprint(i), map[string]any{}, wire.WaitAdmitted)
	}
	w.awaitHeldBy(last, wire.HeldByFailing)
	w.newSignedInBrowser("operator").assertPage("/", "has failing resources", "! is failing")
}
