//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An approver who is signed out can go from a notification on their phone to an approved payment in
// three taps.
func TestApproveFromNotificationInBrowser(t *testing.T) {
	tiertest.System(t)
	links := make(chan string, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { links <- r.Header.Get("Click") }))
	t.Cleanup(receiver.Close)
	w := newFixture(t, func(w *fixture) { w.config += "notify: {url: " + receiver.URL + ", format: ntfy, on: approval}\n" })
	b := openChromium(w)
	b.addAuthenticator()
	b.setViewport(390, false)
	b.visit(w.invite("approver"))
	b.click(`form[data-passkey] button:enabled`)
	b.navigate(chromedp.Evaluate[chromedp.Void](`document.querySelector("form[action='/sign-out'] button").click()`))

	// Notifications are sent only for events that occur after the node has opened the feed.
	var link string
	for i := 0; link == ""; i++ {
		w.pay("shop", "r", fmt.Sprint(i), "alice", 6000)
		select {
		case link = <-links:
		case <-time.After(3 * time.Second):
		case <-b.step().Done():
			t.Fatal("no notification")
		}
	}
	other := w.pay("shop", "r", "other", "bob", 7000)

	// tap taps a button, which must be visible without scrolling.
	tap := func(label string) {
		t.Helper()
		const button = `form[data-passkey] button:enabled`
		b.run(chromedp.WaitVisible(button))
		seen := runWithResult(b, chromedp.Evaluate[string](`((b, r = b.getBoundingClientRect()) => r.top >= 0 && r.bottom <= innerHeight && r.height >= 44 ? b.innerText : "")(document.querySelector("`+button+`"))`))
		if seen != label {
			t.Fatalf("the button in view is %q, want %q", seen, label)
		}
		b.click(button)
	}
	b.navigate(chromedp.Navigate(link))
	tap("Sign in with a passkey")
	tap("Approve USD 60.00")
	b.waitForText("succeeded")
	if n, cents := w.service.Charged("alice"); n != 1 || cents != 6000 || !strings.HasPrefix(runWithResult(b, chromedp.Location()), link) {
		t.Errorf("%d charges of %d cents", n, cents)
	}
	b.click(`a[rel=next]`)
	b.waitForText("Approve 1 effect")

	// The button stays in view on a long page.
	for i := range 20 {
		w.pay("shop", "many", fmt.Sprint(i), "carla", 6000)
	}
	b.visit("/approvals")
	b.run(chromedp.Click(`label.every input`))
	b.click(`button[value=approve]`)
	waiting, err := w.clientAs("approver").Pending(t.Context(), wire.PendingRequest{})
	if err != nil {
		t.Fatal(err)
	}
	n := len(waiting.Pending)
	tap(fmt.Sprintf("Approve %d: USD 1,%d.00", n, 60*n+10-1000))
	if x := w.awaitTerminal(other); x.Outcome != events.OutcomeSucceeded {
		t.Error(x.State, x.Outcome)
	}
}
