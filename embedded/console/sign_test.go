package console_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// The signing page tells how long an approval lasts, and warns if the effect would not be sent at
// once.
func TestSigningPageStatesTrueExpiry(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) { w.config += "permit_ttl: 7m\n" })
	a, b := w.newPasskeyApprover("approver"), w.newSignedInBrowser("operator")
	w.openTask("small", 100)
	x, tooDear, lost := w.pay("shop", "r", "1", "alice", 6000), w.pay("small", "r", "2", "bob", 6000), w.payWithLostResponse("r", "3", "carla", 10)
	page := a.getSigningPage(x)
	if w.assertText(page, "", "Once it is approved, it expires unless it is sent within 7 minutes."); strings.Contains(page, "would not be sent") {
		t.Errorf("the page warns, want no warning:\n%s", extractPageText(page))
	}
	w.assertText(a.getSigningPage(tooDear), "", "exceeds the budget, so it would not be sent now. An approval expires after 7 minutes.")
	b.assertPage(pathOf(lost), `value="resubmit"`)

	w.pause(wire.PauseScope{Operation: "charge"})
	for _, path := range []string{"/", "/effects?state=unknown", pathOf(lost)} {
		b.assertPage(path, `!value="resubmit"`)
	}
	b.assertPage(pathOf(lost), "cannot be resent while sending is paused")
	b.assertPage(pathOf(x), "If it were approved now, it would not be sent.")
	a.assertPage("/approvals", "falls under a pause", "exceeds the budget and falls under a pause")
	page = a.getSigningPage(x)
	w.assertText(page, "", "falls under a pause, so it would not be sent now. An approval expires after 7 minutes. The effect is sent only if an operator ends the pause")
	w.assertText(a.sign(page), "", "Your approval was recorded. Result: not sent: paused. It expires unless it is sent within")
	w.assertText(b.mustGetPage("/"), `id="held"`, "account/alice")
}

func TestLookalikeLettersAreMarked(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	a := w.newPasskeyApprover("approver")
	const fake = "\u0430\u0441me"
	x, russian := w.pay("shop", "r", "1", fake+"<i>", 6000), w.pay("shop", "r", "2", "Иван", 6000)
	for _, page := range []string{a.getSigningPage(x), a.mustGetPage("/approvals"), a.mustGetPage(pathOf(x) + "?history")} {
		if want := `(U+0441)">` + fake + "</mark>&lt;i&gt;"; !strings.Contains(page, want) {
			t.Errorf("want %q in:\n%s", want, page)
		}
	}
	w.assertText(a.getSigningPage(x), "", "“%s” has the Cyrillic letters \u0430 (U+0430) and \u0441 (U+0441)", fake)
	w.assertText(a.getSigningPage(x, russian), "", "1 effect has lookalike letters")
	if page := a.getSigningPage(russian); strings.Contains(page, "lookalike") {
		t.Errorf("a Russian name is flagged, want no warning:\n%s", extractPageText(page))
	}
}
