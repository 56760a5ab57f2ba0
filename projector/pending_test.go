package projector

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func mustListPending(t fataler, q *Queries, c aggregate.Caller, body string) *wire.PendingList {
	return mustCall[*wire.PendingList](t, q, c, wire.PermitPending, body)
}

// Only approvers can list pending effects, and they see only effects in their own tenant.
func TestOnlyTenantApproversSeePendingEffects(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(w.newOpenTaskCommand("later", 1000*time.Hour))
	// this effect does not need approval
	w.mustExecute(w.newPrepareCommand(producer, "charge", "root", "r1", false))
	ids := []events.EffectID{}
	for range 5 {
		ids = append(ids, w.mustExecute(w.newPrepareCommand(producer, "pay", "root", "r1", true))[0].EffectID)
	}
	w.mustExecute(aggregate.Withdraw{Caller: producer, EffectID: ids[0]})
	p, q := newPopulatedProjection(t, w)
	for who, want := range map[aggregate.Caller]int{approver: 4, secondApprover: 4, foreignApprover: 0} {
		got := mustListPending(t, q, who, ``)
		if len(got.Pending) != want || got.Position != p.State().Head().Last || got.Cursor != "" {
			t.Errorf("%s: %d pending at %s", who.Actor(), len(got.Pending), got.Position)
		}
		if got := mustListPending(t, q, who, formatEffectIDRequest(ids[1])); len(got.Pending) != min(want, 1) {
			t.Errorf("%s: %d of one", who.Actor(), len(got.Pending))
		}
	}
	for _, who := range []aggregate.Caller{producer, otherProducer, operator, auditor, executor, unknownCaller, foreignProducer} {
		if refusal := mustRefuse(t, q, who, wire.PermitPending, formatEffectIDRequest(ids[1])); refusal.Code != wire.Forbidden {
			t.Errorf("%s: %v", who.Actor(), refusal)
		}
	}
	if got := mustListPending(t, q, approver, ``).Pending; got[0].EffectID != ids[4] || got[3].EffectID != ids[1] {
		t.Errorf("not newest first: %s … %s", got[0].EffectID, got[3].EffectID)
	}
	for _, id := range []events.EffectID{ids[0], "01NONE"} {
		if got := mustListPending(t, q, approver, formatEffectIDRequest(id)); len(got.Pending) != 0 {
			t.Errorf("%s is listed but is not pending", id)
		}
	}
	// expired effects must disappear even before the log records their expiry
	w.at = w.at.Add(11 * time.Minute)
	if got := mustListPending(t, q, approver, ``); len(got.Pending) != 0 {
		t.Errorf("%d pending after expiry", len(got.Pending))
	}
}

// If a producer is later given the approver role, its own requests do not appear in its list of
// pending approvals.
func TestPendingOmitsOwnRequests(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(aggregate.ChangePolicy{Text: `permit (principal, action == Action::"request_approval", resource);`})
	w.mustExecute(w.newPrepareCommand(producer, "pay", "root", "r1", true))
	users := []events.User{}
	for _, u := range w.state.Users() {
		if u.Principal == producer.Principal {
			u.Role = events.RoleApprover
		}
		users = append(users, u)
	}
	w.mustExecute(w.newPrepareCommand(otherProducer, "pay", "root", "r2", true), aggregate.ChangeAccess{Users: users})
	_, q := newPopulatedProjection(t, w)
	if got := mustListPending(t, q, producer, ``).Pending; len(got) != 1 {
		t.Errorf("%d pending for a former producer", len(got))
	}
}

// Each item in the pending list contains the request, the reason why it needs approval and its
// impact on the budget. It also contains the statements that the calling approver would sign to
// approve or deny it.
func TestPendingItemContainsApprovalDetails(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(aggregate.OpenTask{Caller: operator, ExpiresAt: w.at.Add(time.Hour), Request: wire.TaskOpenRequest{TaskID: "small", Parent: "root",
		Budgets: events.Amounts{"usd_cents": 12, "effects": 3}, Holders: []events.Actor{producer.Actor()}}})
	w.mustExecute(aggregate.OpenTask{Caller: operator, ExpiresAt: w.at.Add(time.Hour), Request: wire.TaskOpenRequest{TaskID: "wide", Parent: "small",
		Budgets: events.Amounts{"usd_cents": 12, "effects": 2}, Holders: []events.Actor{producer.Actor()}}})
	// This effect reserves 5 of the 12 cents in the parent task's budget.
	w.mustExecute(w.newPrepareCommand(producer, "charge", "small", "r1", true))
	id := w.mustExecute(w.newPrepareCommand(producer, "pay", "wide", "r1", true))[0].EffectID
	_, q := newPopulatedProjection(t, w)
	got := mustListPending(t, q, secondApprover, ``).Pending[0]
	b := w.state.Effect(id).Prepared
	if got.EffectID != id || got.Operation != "pay" || got.Resource != "account/a1" || string(got.Exposed) != `{"account":"a1","amount":5}` || got.ExpiresAt != b.Binding.ExpiresAt {
		t.Errorf("%+v", got)
	}
	if got.Budget["usd_cents"] != (wire.BudgetChange{Before: 7, After: 2}) || got.Budget["effects"] != (wire.BudgetChange{Before: 2, After: 1}) || len(got.Budget) != 2 {
		t.Errorf("budget %+v", got.Budget)
	}
	for text, decision := range map[string]string{got.Statement: policy.DecisionApprove, got.DenyStatement: policy.DecisionDeny} {
		s, err := policy.ParseStatement(text)
		want := policy.Statement{V: 1, LedgerID: "01LEDGER", EffectID: id, BindingDigest: b.BindingDigest, Operation: "pay", Resource: "account/a1",
			MaxCost: events.Amounts{"usd_cents": 5}, ExpiresAt: b.Binding.ExpiresAt, Decision: decision, Approver: secondApprover.Actor(), IssuedAt: w.at}
		if err != nil || s.Check(want, w.at) != nil || s.IssuedAt != w.at {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// The reason shown for a pending effect comes from the `@reason` annotations of the policies that
// made the decision. If they do not have any, the reason names the policies instead.
func TestPendingReasonComesFromPolicy(t *testing.T) {
	const asks = `@id("ask") %s permit (principal in Role::"producer", action == Action::"request_approval", resource == Operation::"pay");`
	const forbid = `@id("small") permit (principal, action == Action::"commit", resource); @id("big") %s forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 4 };`
	for _, c := range []struct{ text, want string }{
		{fmt.Sprintf(asks, ""), `the producer is allowed to request approval under the policy "ask"`},
		{fmt.Sprintf(asks, `@reason("a person looks at payments")`), "a person looks at payments"},
		{fmt.Sprintf(asks+forbid, "", ""), `approval is required by the policy "big"`},
		{fmt.Sprintf(asks+forbid, "", `@reason("more than 4 cents")`), "more than 4 cents"},
		{fmt.Sprintf(asks+forbid, `@reason("b")`, `@reason("a")`), "a; b"},
		{fmt.Sprintf(asks+forbid, `@reason("same")`, `@reason("same")`), "same"},
	} {
		w := newSimulatedLedger(t)
		w.mustExecute(aggregate.ChangePolicy{Text: c.text}, w.newPrepareCommand(producer, "pay", "root", "r1", true))
		_, q := newPopulatedProjection(t, w)
		if got := mustListPending(t, q, approver, ``).Pending; len(got) != 1 || got[0].Reason != c.want {
			t.Errorf("%s: %+v", c.text, got)
		}
	}
	w := newSimulatedLedger(t)
	w.mustExecute(w.newPrepareCommand(producer, "pay", "root", "r1", true))
	w.mustExecute(aggregate.ChangePolicy{Text: `permit (principal, action == Action::"commit", resource);`})
	_, q := newPopulatedProjection(t, w)
	if got := mustListPending(t, q, approver, ``).Pending; len(got) != 1 || got[0].Reason != "the current policy allows this effect without approval" {
		t.Errorf("%+v", got)
	}
	w.mustExecute(aggregate.ChangePolicy{Text: ``})
	_, q = newPopulatedProjection(t, w)
	if got := mustListPending(t, q, approver, ``).Pending; len(got) != 0 {
		t.Errorf("listed although it can no longer be approved: %+v", got)
	}
}

// Pagination returns every pending effect exactly once, and every page fits in a message.
func TestPendingListIsPaginated(t *testing.T) {
	w := newSimulatedLedger(t)
	const waiting = 1200
	for range waiting / 100 {
		var commands []aggregate.Command
		for range 100 {
			commands = append(commands, w.newPrepareCommand(producer, "pay", "root", "r1", true))
		}
		w.mustExecute(commands...)
	}
	_, q := newPopulatedProjection(t, w)
	for _, limit := range []int{0, 7, 500} {
		seen, cursor, peak := map[events.EffectID]bool{}, "", 0
		for n := 0; n == 0 || cursor != ""; n++ {
			got := mustListPending(t, q, approver, fmt.Sprintf(`{"limit":%d,"cursor":%q}`, limit, cursor))
			if size := len(events.CanonicalOf(got)); size > maxPageBytes+100_000 {
				t.Fatalf("%d bytes", size)
			}
			for _, v := range got.Pending {
				seen[v.EffectID] = true
			}
			cursor, peak = got.Cursor, max(peak, len(got.Pending))
		}
		if len(seen) != waiting || limit > 0 && peak > limit {
			t.Errorf("limit %d: %d seen, %d on a page", limit, len(seen), peak)
		}
	}
	if refusal := mustRefuse(t, q, approver, wire.PermitPending, `{"limit":501}`); refusal.Code != wire.InvalidRequest {
		t.Error(refusal)
	}
	first := mustListPending(t, q, approver, `{"limit":7}`)
	if refusal := mustRefuse(t, q, secondApprover, wire.PermitPending, fmt.Sprintf(`{"cursor":%q}`, first.Cursor)); refusal.Code != wire.InvalidRequest || refusal.Field != "cursor" {
		t.Error(refusal)
	}
}
