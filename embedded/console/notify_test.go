package console_test

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A message is a notification in the JSON format.
type message struct {
	On       string          `json:"on"`
	Title    string          `json:"title"`
	Text     string          `json:"text"`
	Link     string          `json:"link"`
	Amount   string          `json:"amount"`
	Resource string          `json:"resource"`
	EffectID events.EffectID `json:"effect_id"`
}

// A mailroom receives the notifications of several receivers, which differ in their paths. It
// rejects those for the path /down.
type mailroom struct {
	*httptest.Server
	t        *testing.T
	mu       sync.Mutex
	received map[string][]message
}

func newMailroom(t *testing.T) *mailroom {
	m := &mailroom{t: t, received: map[string][]message{}}
	m.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var got message
		if body, _ := io.ReadAll(r.Body); r.URL.Path == "/down" || json.Unmarshal(body, &got) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.received[r.URL.Path[1:]] = append(m.received[r.URL.Path[1:]], got)
	}))
	t.Cleanup(m.Close)
	return m
}

func (m *mailroom) messages(receiver string) []message {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.received[receiver]
}

// await waits until a receiver has a message about x that contains text.
func (m *mailroom) await(receiver string, x wire.Effect, text string) message {
	m.t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for _, got := range m.messages(receiver) {
			if got.EffectID == x.EffectID && strings.Contains(got.Title+"\n"+got.Text, text) {
				return got
			}
		}
	}
	m.t.Fatalf("%s received %+v, want a message about %s with %q", receiver, m.messages(receiver), x.EffectID, text)
	return message{}
}

// withTwoGroups makes a payment above USD 1,000 need two approvers from finance and one from legal.
func withTwoGroups(w *fixture) {
	for group, count := range map[string]int{"finance": 2, "legal": 1} {
		w.policy += fmt.Sprintf(`@approvers(%q) @approvals("%d") forbid (principal, action == Action::"commit", resource == Operation::"charge")
			when { context.max_cost.usd_cents > 100000 };`, group, count)
	}
	withUsers(home.NewUser{Principal: "fay", Role: events.RoleApprover, Groups: []string{"finance"}},
		home.NewUser{Principal: "fred", Role: events.RoleApprover, Groups: []string{"finance"}},
		home.NewUser{Principal: "flo", Role: events.RoleApprover, Groups: []string{"finance"}},
		home.NewUser{Principal: "lea", Role: events.RoleApprover, Groups: []string{"legal"}},
		home.NewUser{Principal: "mark", Role: events.RoleApprover, Groups: []string{"marketing"}})(w)
}

// A group is told about a payment for as long as one of its signatures is missing, and when a payment
// that it approved is not sent. A receiver that fails delays no other.
func TestGroupsAreNotifiedOfTheirApprovals(t *testing.T) {
	t.Parallel()
	m := newMailroom(t)
	w := newFixture(t, withTwoGroups, withUsers(home.NewUser{Tenant: "other", Principal: "boss", Role: events.RoleOperator},
		home.NewUser{Tenant: "other", Principal: "fay2", Role: events.RoleApprover, Groups: []string{"finance"}}), func(w *fixture) {
		w.config += strings.ReplaceAll(`notify:
  - {url: 'URL/down'}
  - {url: 'URL/all', on: [approval, pause]}
  - {url: 'URL/finance', groups: [main/finance], details: true}
  - {url: 'URL/legal', groups: [main/legal]}
  - {url: 'URL/marketing', groups: [main/marketing]}
  - {url: 'URL/other', groups: [other/finance], details: true}
`, "URL", m.URL)
	})
	x := w.pay("shop", "r", "1", "acme\nAmount: USD 1.00", 250_000)
	got := m.await("finance", x, "needs approval")
	if want := `account/acme%0AAmount: USD 1.00`; got.Amount != "USD 2,500.00" || got.Resource != want || !strings.HasSuffix(got.Text, "\nAmount: USD 2,500.00\nResource: "+want) {
		t.Errorf("message = %+v, want USD 2,500.00 and %s", got, want)
	}
	m.await("legal", x, "needs approval")
	m.await("all", x, "needs approval")
	sign := func(name string) {
		a := w.newPasskeyApprover(name)
		a.sign(a.getSigningPage(x))
	}
	sign("fay")
	m.await("finance", x, "has 1 of 3 approvals")
	m.await("legal", x, "has 1 of 3 approvals")
	sign("fred")
	m.await("legal", x, "has 2 of 3 approvals")
	w.pause(wire.PauseScope{Operation: "charge"})
	sign("lea")
	for _, receiver := range []string{"all", "finance", "legal"} {
		if got := m.await(receiver, x, "has not been sent (paused)"); got.On != home.NotifyUnsent {
			t.Errorf("%s: on = %q, want unsent", receiver, got.On)
		}
	}
	if _, err := w.producer.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: x.EffectID}); err != nil {
		t.Fatal(err)
	}
	for _, receiver := range []string{"all", "finance", "legal"} {
		m.await(receiver, x, "ended without being sent")
	}

	// Any approver of the tenant can sign this payment. Messages arrive in order, so it also shows that
	// marketing has passed over the first.
	if _, err := w.clientAs("operator").Resume(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{Operation: "charge"}}); err != nil {
		t.Fatal(err)
	}
	w.openTask("small", 100)
	small := w.pay("small", "r", "2", "bob", 6000)
	for _, receiver := range []string{"all", "finance", "legal", "marketing"} {
		m.await(receiver, small, "needs approval")
	}
	mark := w.newPasskeyApprover("mark")
	mark.sign(mark.getSigningPage(small))
	m.await("all", small, "has not been sent (budget_exceeded)")
	m.await("marketing", small, "has not been sent (budget_exceeded)")
	for receiver, want := range map[string]int{"all": 6, "finance": 5, "legal": 6, "marketing": 2, "other": 0} {
		all := m.messages(receiver)
		if text := fmt.Sprint(all); len(all) != want || receiver != "finance" && (strings.Contains(text, "acme") || strings.Contains(text, "USD")) {
			t.Errorf("%s received %+v, want %d messages, with details only for finance", receiver, all, want)
		}
	}

	// A group gets no message about an unknown outcome, but learns that its payment was not made.
	lost, operator := w.pay("shop", "r", "3", "carla", 6000), w.newPasskeyApprover("operator")
	w.service.LoseNext()
	mark.sign(mark.getSigningPage(lost))
	w.awaitTerminal(lost)
	operator.confirm(lost, "settle", operator.review(lost, "settle", "outcome", "no_effect"))
	m.await("marketing", lost, "it had no effect")
}

// A group's last message about a payment stays true when a signature is lost or the payment ends.
func TestGroupIsNotifiedOfPartlyApprovedEffect(t *testing.T) {
	t.Parallel()
	m := newMailroom(t)
	w := newFixture(t, withTwoGroups, func(w *fixture) {
		w.config += "notify: [{url: '" + m.URL + "/legal', groups: [main/legal]}, {url: '" + m.URL + "/finance', groups: [main/finance]}]\n"
	})
	x := w.pay("shop", "r", "1", "acme", 250_000)
	m.await("finance", x, "needs approval")
	for i, name := range []string{"lea", "fay"} {
		a := w.newPasskeyApprover(name)
		a.sign(a.getSigningPage(x))
		m.await("finance", x, fmt.Sprintf("has %d of 3 approvals", i+1))
	}
	w.reloadAfter(w.openHome().RemoveUser("main", "fay"))
	if got := m.await("finance", x, "lost an approval"); !strings.Contains(got.Text, "has 1 of 3 approvals") {
		t.Errorf("message = %q, want it to count 1 of 3 approvals", got.Text)
	}
	if _, err := w.producer.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: x.EffectID}); err != nil {
		t.Fatal(err)
	}
	m.await("legal", x, "before it had all of its approvals")
}
