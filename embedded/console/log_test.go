package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newInvestigatedFixture has a payment, a lowered threshold, a pause, and a payment that awaits approval.
func newInvestigatedFixture(t *testing.T) (w *fixture, paid, waiting wire.Effect) {
	w = newFixture(t, func(f *fixture) { f.policy = `@id("producers-pay")` + fixturePolicy })
	paid = w.pay("shop", "r", "paid", "alice", 4000)
	w.writeFile("policy.cedar", strings.Replace(w.policy, "> 5000 };", "> 3000 }; // <script>", 1))
	if err := w.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.pause(wire.PauseScope{Operation: "note"})
	return w, paid, w.pay("shop", "r", "waiting", "bob", 6000)
}

func TestPagesAnswerAnInvestigator(t *testing.T) {
	t.Parallel()
	w, paid, waiting := newInvestigatedFixture(t)
	for i := range 41 {
		w.openTask(events.TaskID(fmt.Sprint("t", i)), 1)
	}
	b := w.newSignedInBrowser("auditor")
	for path, want := range map[string][2][]string{ // the texts that the page has, and those that it lacks
		"/log?type=policy-changed":               {{"<del>", "&gt; 5000", "<ins>", "&lt;script&gt;"}, {"<b>paused", "// <script>"}},
		"/log?changes=1&actor=operator":          {{"task-opened", "Older entries", "actor=operator&amp;changes=1"}, {"<b>paused"}},
		"/log?changes=1&cursor=20":               {{"<b>paused", "policy-changed"}, {"<b>settled", "Older entries"}},
		"/log?operation=charge&task=shop":        {{"<b>settled", "does not tell which key was used"}, {"<b>paused"}},
		"/log?until=2020-01-01":                  {{"No event matches"}, {"<b>settled"}},
		"/log?since=soon":                        {{"Check “Since”: must be"}, {"No event matches"}},
		"/policy":                                {{"<del>", "&gt; 5000", "first policy"}, {"cannot be read"}},
		pathOf(paid):                             {{"Rule <code>producers-pay</code>, in "}, {"Approval required"}},
		pathOf(waiting):                          {{"Rule <code>large-payments</code> (1 approval)"}, {"Allowed by"}},
		"/log?at=3&type=task-opened&since=1000d": {{"No event matches"}, {"<b>task-opened"}},
	} {
		status, text := b.get(path)
		for strings.Contains(text, "Reading the log") {
			status, text = b.get(path)
		}
		for _, part := range want[0] {
			if status != http.StatusOK || !strings.Contains(text, part) {
				t.Errorf("%s: status %d, want 200 and %q:\n%s", path, status, part, text)
			}
		}
		for _, part := range want[1] {
			if strings.Contains(text, part) {
				t.Errorf("%s has %q, want none", path, part)
			}
		}
	}
	operator := w.newSignedInBrowser("operator")
	if status, text := operator.get("/log?changes=1"); status != http.StatusForbidden || !strings.Contains(text, "--role auditor") {
		t.Errorf("an operator's status = %d, want 403 and how to get access:\n%s", status, text)
	}
	for _, times := range []string{"absolute", "relative"} {
		operator.post("/times", url.Values{"token": {operator.csrfToken()}, "times": {times}})
		if _, text := operator.get("/effects"); strings.Contains(text, " UTC</time>") != (times == "absolute") {
			t.Errorf("want %s times:\n%s", times, text)
		}
	}
}
