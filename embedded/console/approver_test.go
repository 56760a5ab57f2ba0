package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Under the default policy, an approver sees only a payload's exposed fields. If a policy permits
// the `observe` action without a `@shows` annotation, as the default policy did in earlier
// versions, the approver sees the whole payload.
func TestApproverSeesExposedFields(t *testing.T) {
	t.Parallel()
	const hidden = "not-exposed"
	w := newFixture(t)
	id := w.submitNote(hidden).EffectID
	check := func(who string, want bool) {
		t.Helper()
		history, err := client.Call[wire.HistoryRequest, wire.History](t.Context(), w.clientAs(who), wire.EffectHistory, wire.HistoryRequest{EffectID: id})
		if err != nil {
			t.Fatal(err)
		}
		status, page := w.newSignedInBrowser(who).get("/effects/" + string(id))
		inHistory, onPage := strings.Contains(string(events.CanonicalOf(history)), hidden), strings.Contains(page, hidden)
		if status != http.StatusOK || inHistory != want || onPage != want || history.Items[0].Redacted == want {
			t.Errorf("%s: status %d, in the history: %v, on the page: %v; want %v", who, status, inHistory, onPage, want)
		}
		if !want && !strings.Contains(page, "You can see only the fields that the operation exposes") {
			t.Errorf("%s sees:\n%s", who, page)
		}
	}
	check("approver", true)
	w.writeFile("policy.cedar", policy.Default)
	if err := w.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.pay("shop", "r", "1", "alice", 1) // after this write, reads see the new policy
	check("approver", false)
	check("operator", true)
	check("auditor", true)
}
