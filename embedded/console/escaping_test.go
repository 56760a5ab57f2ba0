package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// newHostileFixture returns a ledger in which three effects and a pause contain markup.
func newHostileFixture(t *testing.T) (w *fixture, unknown, long, waits wire.Effect) {
	t.Helper()
	w = newFixture(t)
	evil := `<script>document.title="owned"</script><img src=x onerror='document.title="owned"'>"><a href="/?at=1">` + "\u202eKO\u202c"
	unknown = w.payWithLostResponse("run", "evil", evil, 10)
	long = w.submitNote(strings.Repeat(evil, 500))
	waits = w.pay("shop", "run", "waits", evil, 6000)
	if _, err := w.clientAs("operator").Pause(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: "shop"}, Reason: strings.TrimSuffix(evil, "\u202eKO\u202c")}); err != nil {
		t.Fatal(err)
	}
	return w, unknown, long, waits
}

// User input is always rendered as text, never as HTML (invariant C5).
func TestUserInputIsEscaped(t *testing.T) {
	t.Parallel()
	w, x, long, waits := newHostileFixture(t)
	b, approver := w.newSignedInBrowser("operator"), w.newSignedInBrowser("approver")
	for _, path := range []string{"/", "/effects", "/effects/" + string(x.EffectID), "/effects/" + string(long.EffectID), "/effects?resource=" + "%22%3E%3Cscript%3E",
		"/task?id=shop", "/pause?scope=task:shop", "/approvals", "/approvals/sign?effect=" + string(waits.EffectID)} {
		as := b
		if strings.HasPrefix(path, "/approvals") {
			as = approver
		}
		status, text := as.get(path)
		checkResponse(t, path, status, http.StatusOK, text)
		if strings.Contains(text, "<script>") || strings.Contains(text, "<img src=x") || strings.Contains(text, "\u202e") {
			t.Errorf("%s contains unescaped user input", path)
		}
	}
	status, text := b.get("/effects")
	if checkResponse(t, "a long name", status, http.StatusOK, text); len(text) > 40_000 {
		t.Errorf("a list of two effects has %d bytes", len(text))
	}
}
