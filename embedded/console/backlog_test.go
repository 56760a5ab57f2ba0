package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestDeniedRequestsAreDismissed(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	run, step := events.RunID("r"), events.CausalID("s")
	if _, err := w.producer.Queue(t.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(`{}`),
		SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}}); err != nil {
		t.Fatal(err)
	}
	w.producer.Get(t.Context(), wire.GetRequest{RunID: run, CausalID: step, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	b := w.newSignedInBrowser("operator")
	b.assertPage("/", "charge: 1 denied", "Dismiss…", "!Retry…")
	w.newSignedInBrowser("auditor").assertPage("/", "charge: 1 denied", "!Dismiss…")
	form := url.Values{"reason": {"a test"}}
	for _, field := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(b.mustGetPage("/dismiss?cause=denied&operation=charge"), -1) {
		form.Set(field[1], field[2])
	}
	status, text := b.post("/dismiss", form)
	checkResponse(t, "dismissal", status, http.StatusOK, text, "are dismissed")
	b.assertPage("/", "!charge: 1 denied")
}
