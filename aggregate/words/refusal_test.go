package words_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The messages come from the ledger itself, so rewording one of them fails this test.
func TestLedgerMessagesAreRestatedInMoney(t *testing.T) {
	w := rehearsal.New()
	var units words.Units
	check := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("restated message = %q, want it to contain %q", got, want)
		}
	}
	refused := func(c aggregate.Command, want string) {
		t.Helper()
		refusal := w.Do(c).Refusal
		if refusal == nil {
			t.Fatalf("%T succeeded, want a refusal", c)
		}
		check(refusal.Shortfall.Describe(units), want)
		check(units.Refusal("", refusal.Message, refusal.Shortfall), want)
		check(units.Restate(refusal.Field, refusal.Message), want)
		check(units.Restate("", refusal.Field+": "+refusal.Message), want)
		check(units.Restate("", string(refusal.Code)+": "+refusal.Field+": "+refusal.Message), want)
	}
	submit := func(o events.OperationName, amount string) aggregate.Prepare {
		return rehearsal.Submit(rehearsal.Producer, o, `{"account":"a","amount":`+amount+`}`, "run", events.CausalID(amount))
	}
	w.Do(submit("charge", "900"))
	refused(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Revision: 1, Budgets: events.Amounts{"usd_cents": 10}}),
		"at least USD 9.00, because the task has already spent USD 0.00 and has USD 9.00 reserved")
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Revision: 1, Budgets: events.Amounts{"usd_cents": 1500},
		Limits: &[]events.TaskLimit{{Unit: "usd_cents", Max: 1000, Window: "24h"}}}))
	refused(submit("charge", "800"), "task t has USD 6.00 left and the effect may cost USD 8.00")
	refused(submit("charge", "200"), "the limit USD 10.00 in any 24h of task t has USD 1.00 left and the effect may cost USD 2.00; unsettled effects hold USD 9.00")
	pending := w.State.Pending(rehearsal.Approver, w.State.Effect(w.Do(submit("wire", "300")).EffectID), w.At)
	check(units.Restate("", pending.Reason), "would exceed the limit USD 10.00 in any 24h of task t (USD 9.00 already used)")
	check(units.ApprovalReason(pending), "would exceed the limit USD 10.00 in any 24h of task t (USD 9.00 already used)")
	if pending.BlockedBy == nil || pending.BlockedBy.Code != wire.LimitExceeded || pending.PermitMS <= 0 {
		t.Errorf("pending effect is blocked by %v with a permit of %d ms, want the limit and a positive time", pending.BlockedBy, pending.PermitMS)
	}

	check(units.Restate("usd_cents", "task t has 5 left and the effect may cost 7"), "has USD 0.05 left") // before log format 5
	check(units.Restate("usd_cents", "task t would exceed its cap on unsettled effects, which is 50 usd_cents"), "which is USD 0.50")

	const count = "task t has 1 emails left and the effect may cost 2"
	check(units.Restate("emails", count), count)
}

func TestTaskNameIsNotReadAsAnAmount(t *testing.T) {
	s := &events.Shortfall{Kind: events.ShortfallBudget, TaskID: "a; unsettled effects hold 3", Unit: "usd_cents", Available: 5, Requested: 7}
	got := words.Units{}.Refusal("usd_cents", s.Describe(events.StoredAmounts{}), s)
	if want := "task a; unsettled effects hold 3 has USD 0.05 left and the effect may cost USD 0.07"; got != want {
		t.Errorf("message = %q, want %q", got, want)
	}
}
