package effecttest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// respondWith returns a handler that responds with the given status and body.
func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// eventTypes returns the types of an effect's events, in order.
func eventTypes(r *testnode.Fixture, id events.EffectID) string {
	r.Helper()
	h, err := client.Call[wire.HistoryRequest, wire.History](r.Context(), r.UserClient("operator"), wire.EffectHistory, wire.HistoryRequest{EffectID: id})
	if err != nil {
		r.Fatal(err)
	}
	var types []string
	for _, item := range h.Items {
		ev, err := events.OpenEvent(item.Event)
		if err != nil {
			r.Fatal(err)
		}
		types = append(types, string(ev.Type))
	}
	return strings.Join(types, " ")
}

// A 200 response that reports a declined card does not count as a success, because it does not
// contain the provider reference that the contract's outcome rule requires (specification section
// 13).
func TestSuccessRequiresProviderRef(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(respondWith(200, `{"id":null,"amount":5,"error":"card_declined"}`))
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonUnclassified)
	if !strings.Contains(e.Evidence.Detail, "outcomes[0]") {
		t.Errorf("evidence %+v", e.Evidence)
	}
	r.CheckBudget(5, 0, 5)
	// This response does not prove whether the charge exists.
	listCharge := func(id int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			respondWith(200, fmt.Sprintf(`{"items":[{"id":%d,"key":%q,"amount":5}]}`, id, r.URL.Query().Get("key")))(w, r)
		}
	}
	s.SetQueryHandler(listCharge(0))
	testnode.WantUnknown(t, reconcile(r, e.EffectID), events.ReasonUnclassified)
	s.SetQueryHandler(listCharge(4711))
	e = reconcile(r, e.EffectID)
	if e.ProviderRef != "4711" {
		t.Fatal(testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
}

// An effect that the service has accepted but not finished can still fail later. That later result,
// the completion, is shown next to the effect's outcome in every view, and it survives a restart
// (specification section 9).
func TestAcceptedEffectCanCompleteWithFailure(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "means: completed", "means: accepted",
		"  rules:\n", "  rules:\n    - {when: response.json.state == 'failed', outcome: failed, cost: {usd_cents: response.json.cost}}\n"+
			"    - {when: response.json.state == 'pending', outcome: succeeded, means: accepted}\n")
	first, second := r.Submit("r", "1"), r.Submit("r", "2")
	testnode.WantSettled(t, first, events.OutcomeSucceeded)
	s.SetQueryHandler(respondWith(200, `{"state":"pending"}`))
	e := reconcile(r, first.EffectID)
	if e.Completion != nil || len(e.Attempts) != 1 || e.Attempts[0].Result != events.AttemptInconclusive || e.Attempts[0].Unanswered {
		t.Fatal(testnode.FormatEffect(e))
	}
	s.SetQueryHandler(respondWith(200, `{"state":"failed","cost":7}`))
	e = reconcile(r, first.EffectID)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if c := e.Completion; c == nil || c.Outcome != events.OutcomeFailed || c.Cost["usd_cents"] != 2 || c.At.IsZero() || c.Evidence.Status != 200 {
		t.Fatal(testnode.FormatEffect(e))
	}
	r.CheckBudget(0, 12, 0) // 5 cents for each of the two effects, plus an extra cost of 2 cents

	evidence := events.Raw(`{"reference":"statement 7","source":"the bank"}`)
	e, err := r.UserClient("operator").Settle(t.Context(), wire.SettleRequest{EffectID: second.EffectID, Outcome: events.OutcomeFailed, Evidence: evidence})
	if err != nil || e.Outcome != events.OutcomeSucceeded || e.Completion == nil || e.Completion.Outcome != events.OutcomeFailed || e.Completion.Evidence.Reference != "statement 7" {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	e, err = r.UserClient("operator").Settle(t.Context(), wire.SettleRequest{EffectID: second.EffectID, Outcome: events.OutcomeSucceeded, Evidence: evidence})
	if err != nil || e.Completion.Outcome != events.OutcomeFailed || len(e.Contradicted) != 1 {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	r.Restart()
	if got := r.GetEffect(first.EffectID); got.Completion == nil || got.Completion.Cost["usd_cents"] != 2 {
		t.Fatal(testnode.FormatEffect(got))
	}
	list, err := r.UserClient("operator").List(t.Context(), wire.ListRequest{State: "settled"})
	if err != nil || len(list.Items) != 2 || list.Items[0].Completion == nil || list.Items[1].Completion == nil {
		t.Fatal(err, list)
	}
	run, err := r.UserClient("producer").RunGet(t.Context(), wire.RunRequest{RunID: "r"})
	if err != nil || run.Completions[events.OutcomeFailed] != 2 {
		t.Fatal(err, run)
	}
	if got, want := eventTypes(r, first.EffectID), "prepared permitted admitted dispatched settled reconcile-started reconcile-ended reconcile-started reconcile-ended completed"; got != want {
		t.Fatal(got)
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}

// When an admission is refused, the reason remains visible to the producer and in the list of
// denials, even after the effect has reached a terminal state. Retrying the request does not append
// anything to the log.
func TestAdmitErrorIsReported(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	large := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "large", 2_000_000)}
	_, err := r.UserClient("producer").Submit(t.Context(), large)
	testnode.WantRefusal(t, err, wire.BudgetExceeded)
	before := r.LastSeq()
	for range 3 {
		_, err = r.UserClient("producer").Submit(t.Context(), large)
		testnode.WantRefusal(t, err, wire.BudgetExceeded)
	}
	if last := r.LastSeq(); last != before {
		t.Errorf("the log grew from %d to %d", before, last)
	}
	e, err := r.UserClient("producer").Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "large"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"}); err != nil {
		t.Fatal(err)
	}
	e = r.AwaitOutcome(e.EffectID)
	if e.State != wire.StateRefused || e.AdmitError == nil || e.AdmitError.Code != wire.BudgetExceeded || e.AdmitError.At.IsZero() {
		t.Fatal(testnode.FormatEffect(e))
	}
	testnode.Eventually(t, "the refusal is recorded", func() bool { return strings.HasSuffix(eventTypes(r, e.EffectID), " refused") })
	if got, want := eventTypes(r, e.EffectID), "prepared permitted admission-refused refused"; got != want {
		t.Fatal(got)
	}
	var denied wire.List[wire.Denial]
	testnode.Eventually(t, "the denial is kept", func() bool {
		if denied, err = r.UserClient("operator").Denials(t.Context(), wire.DenialListRequest{}); err != nil {
			t.Fatal(err)
		}
		return len(denied.Items) > 0
	})
	if d := denied.Items; len(d) != 1 || d[0].Code != wire.BudgetExceeded || d[0].EffectID != e.EffectID || d[0].Time.IsZero() {
		t.Fatalf("%+v", d)
	}
}

// A query that does not get a usable response is reported as unanswered, and does not count toward
// the limit on reconciliation attempts.
func TestUnansweredQueriesDoNotCount(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	s.SetQueryHandler(respondWith(401, `{"error":"no such token"}`))
	for range 10 {
		e = reconcile(r, e.EffectID)
		last := e.Attempts[len(e.Attempts)-1]
		if e.State != wire.StateUnknown || !last.Unanswered || last.Evidence == nil || last.Evidence.Status != 401 || !strings.Contains(last.Evidence.Detail, "secrets") {
			t.Fatal(testnode.FormatEffect(e))
		}
	}
	s.HideCharges()
	for range 8 {
		testnode.WantUnknown(t, reconcile(r, e.EffectID), events.ReasonResponseLost)
	}
	_, err := r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
	testnode.WantRefusal(t, err, wire.ReconciliationUnsupported)
	r.Stop()
	testnode.CheckProjection(t, r)
}
