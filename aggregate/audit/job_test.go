package audit_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A job that is accepted after an operator's settlement keeps the business key until its result
// arrives. The audit accepts each of these logs.
func TestJobAfterOperatorsSettlementKeepsTheKey(t *testing.T) {
	for _, isResubmitted := range []bool{false, true} {
		for state, contradictions := range map[string]int{"paid": 0, "failed": 1} {
			t.Run(fmt.Sprintf("%s/resubmitted=%v", state, isResubmitted), func(t *testing.T) {
				p, operator := newPayouts(t, 4, uniqueInvoice), rehearsal.Operator
				id := p.send(p.submit("a"), 0, "")
				report := p.report(id, 202, "")
				var acceptance aggregate.Command = report
				if isResubmitted {
					p.do(p.Start(operator, id, events.MethodResubmitSameKey))
					end := p.End(id, "", false)
					end.Result = report.Result
					acceptance = end
				}
				p.do(p.Settle(operator, id, events.OutcomeSucceeded))
				p.do(acceptance)
				if d := p.Do(acceptance); len(d.Events) > 0 {
					t.Errorf("a repeated acceptance is recorded as %s, want no event", d.Events[0].Type)
				}
				p.Tick(aggregate.DefaultAttemptDeadline)
				if d := p.Do(p.signedCorrection(id, 1, cents(0), true)); d.Refusal == nil || d.Refusal.Code != wire.IllegalTransition {
					t.Fatalf("releasing the key of a running job is refused with %v, want illegal_transition", d.Refusal)
				}

				result := fmt.Sprintf(`{"state":%q,"id":"po_1","amount":100}`, state)
				p.webhook(id, result)
				if d := p.Do(p.delivery(id, result)); len(d.Events) > 0 {
					t.Errorf("a redelivered result is recorded as %s, want no event", d.Events[0].Type)
				}
				if got := len(p.State.Effect(id).Contradicted); got != contradictions {
					t.Errorf("the effect has %d contradictions, want %d", got, contradictions)
				}
				p.correct(id, 1, cents(0), true)
				if f := runAudit(p.Entries).First; f != nil {
					t.Errorf("finding %+v, want none", *f)
				}
			})
		}
	}
}
