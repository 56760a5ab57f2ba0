package audit_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
				p, operator := newPayouts(t, events.NewestLogFormat, uniqueInvoice), rehearsal.Operator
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

// newPayoutsWithJobs is like [newPayouts], but the service names each job, and reports its acceptance
// in a webhook too.
func newPayoutsWithJobs(t *testing.T, unique string) *payouts {
	p := &payouts{World: rehearsal.New(), t: t}
	const failed = `    - {when: request.json.state == "failed", outcome: failed, final: true,`
	const queued = `    - {when: request.json.state == "queued", outcome: succeeded, means: accepted, provider_ref: request.json.id}`
	text := strings.NewReplacer("means: accepted}", "means: accepted, provider_ref: response.json.id}",
		failed, queued+"\n"+failed+" provider_ref: request.json.id,").Replace(payoutContract)
	p.contract = rehearsal.Contract(fmt.Sprintf(text, 1, unique))
	p.do(aggregate.RegisterOperation{Contract: p.contract})
	p.do(aggregate.ChangePolicy{Text: permitAll})
	return p
}

func jobBody(state, id string) string {
	return fmt.Sprintf(`{"state":%q,"id":%q,"amount":100,"error":"declined"}`, state, id)
}

// isKeyFree tries to pay invoice "a" again, and reports whether that payment is admitted.
func (p *payouts) isKeyFree() bool {
	d := p.Do(rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"a"}`, "run", events.CausalID(fmt.Sprint("again-", len(p.Entries)))))
	return p.State.Effect(d.EffectID).Admission != nil
}

// wantKeyHeld tries to pay invoice "a" again, and then audits the log.
func (p *payouts) wantKeyHeld(want bool) {
	p.t.Helper()
	if isHeld := !p.isKeyFree(); isHeld != want {
		p.t.Fatalf("a second payment is refused: %v, want %v", isHeld, want)
	}
	if f := runAudit(p.Entries).First; f != nil {
		p.t.Fatalf("finding %+v, want none", *f)
	}
}

// However the key became free, it is held again while a job can still pay.
func TestRunningJobHoldsAFreedKey(t *testing.T) {
	operator := rehearsal.Operator
	t.Run("failed at no cost", func(t *testing.T) {
		p := newPayoutsWithJobs(t, uniqueForMinutes)
		id := p.send(p.submit("a"), 0, "")
		p.do(p.SettleAt(operator, id, events.OutcomeFailed, cents(0)))
		p.webhook(id, jobBody("queued", "job_1"))
		p.wantKeyHeld(true)
	})
	for _, result := range []string{"paid", "failed"} {
		for _, isReleased := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/released=%v", result, isReleased), func(t *testing.T) {
				p := newPayoutsWithJobs(t, uniqueForMinutes)
				id := p.send(p.submit("a"), 0, "")
				p.do(p.Settle(operator, id, events.OutcomeSucceeded))
				if isReleased {
					p.correct(id, 1, cents(0), true)
				}
				p.webhook(id, jobBody("queued", "job_1"))
				p.Tick(6 * time.Minute)
				p.wantKeyHeld(true)
				p.webhook(id, jobBody(result, "job_1"))
				p.wantKeyHeld(true)
				p.Tick(6 * time.Minute)
				p.wantKeyHeld(false)
			})
		}
	}
}

func TestResultEndsOnlyItsOwnJob(t *testing.T) {
	p, operator := newPayoutsWithJobs(t, uniqueInvoice), rehearsal.Operator
	id := p.send(p.submit("a"), 0, "")
	p.do(p.Start(operator, id, events.MethodResubmitSameKey))
	end := p.End(id, "", false)
	end.Result = p.report(id, 202, jobBody("", "job_2")).Result
	p.do(p.Settle(operator, id, events.OutcomeSucceeded))
	p.webhook(id, jobBody("failed", "job_1"))
	p.do(end)
	p.Tick(aggregate.DefaultAttemptDeadline)
	if d := p.Do(p.signedCorrection(id, 1, cents(0), true)); d.Refusal == nil || d.Refusal.Code != wire.IllegalTransition {
		t.Fatalf("releasing the key of a running job is refused with %v, want illegal_transition", d.Refusal)
	}

	p.correct(id, 1, cents(0), false)
	forged := p.correction(id, 2, cents(0), true)
	forged.Evidence = p.State.Effect(id).Corrections[0].Evidence
	log, _ := p.force(operator.Actor(), id, forged)
	if f := runAudit(log.rebuildHashChain()).First; f == nil || !strings.Contains(f.Message, "has not finished") {
		t.Errorf("finding %+v, want the release to be rejected", f)
	}
}

func TestAcceptanceAfterItsResultHoldsNoKey(t *testing.T) {
	for _, result := range []string{"paid", "failed"} {
		t.Run(result, func(t *testing.T) {
			p := newPayoutsWithJobs(t, uniqueInvoice)
			id := p.send(p.submit("a"), 0, "")
			settlement := p.Settle(rehearsal.Operator, id, events.OutcomeSucceeded)
			settlement.ProviderRef, settlement.Signed = "job_1", nil
			p.do(settlement)
			p.webhook(id, jobBody(result, "job_1"))
			p.Do(p.delivery(id, jobBody("queued", "job_1")))
			p.correct(id, 1, cents(0), true)
			p.wantKeyHeld(false)
		})
	}
}

// The service may decline the original request, and still pay its resubmission.
func TestLateDeclineDuringResubmissionKeepsTheKey(t *testing.T) {
	p := newPayouts(t, events.NewestLogFormat, uniqueInvoice)
	id := p.submit("a")
	p.do(p.Claim(id))
	p.Tick(5 * time.Minute)
	p.do(aggregate.Sweep{Limit: 10})
	p.do(p.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	p.do(p.report(id, 402, jobBody("", "")))
	p.wantKeyHeld(true)
	if got := p.State.View(p.State.Effect(id), p.At).Advice; got != wire.AdviceAskOperator {
		t.Errorf("advice = %s, want %s", got, wire.AdviceAskOperator)
	}
}
