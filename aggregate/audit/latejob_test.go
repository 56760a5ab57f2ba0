package audit_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const uniqueForMinutes = "unique: {key: '${payload.invoice}', within: 5m}\n"

var finalOutcomes = []events.Outcome{events.OutcomeSucceeded, events.OutcomePartial, events.OutcomeFailed, events.OutcomeNoEffect}

// sendUnknown returns an unknown effect, which has sent two requests if isResubmitted is set.
func (p *payouts) sendUnknown(isResubmitted bool) events.EffectID {
	id := p.send(p.submit("a"), 0, "")
	if isResubmitted {
		p.do(p.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
		p.do(p.End(id, "", false))
		p.Tick(aggregate.DefaultAttemptDeadline)
	}
	return id
}

// The result of a late job may never arrive, so an operator can state that the job has finished.
func TestOperatorFinishesLateJob(t *testing.T) {
	for _, outcome := range finalOutcomes {
		for _, isReleased := range []bool{false, true} {
			t.Run(fmt.Sprint(outcome, "/released=", isReleased), func(t *testing.T) {
				p, operator := newPayoutsWithJobs(t, uniqueForMinutes), rehearsal.Operator
				id := p.sendUnknown(false)
				p.do(p.Settle(operator, id, outcome))
				if d := p.Do(p.FinishJob(operator, id, cents(0), true)); d.Refusal == nil || d.Refusal.Field != "job_finished" {
					t.Fatalf("finishing a job that was never reported is refused with %v, want a refusal of job_finished", d.Refusal)
				}
				p.webhook(id, jobBody("queued", "job_1"))
				if d := p.Do(p.Correct(operator, id, cents(0), true)); d.Refusal == nil || !strings.Contains(d.Refusal.Message, "--job-finished") {
					t.Fatalf("releasing the key of a running job is refused with %v, want the remedy", d.Refusal)
				}
				unsigned := p.Correct(operator, id, cents(0), true)
				unsigned.JobFinished = true
				if d := p.Do(unsigned); d.Refusal == nil || d.Refusal.Code != wire.ApprovalInvalid {
					t.Fatalf("a statement without job_finished is refused with %v, want approval_invalid", d.Refusal)
				}
				p.Tick(6 * time.Minute)
				p.wantKeyHeld(true)

				p.do(p.FinishJob(operator, id, cents(0), isReleased))
				if d := p.Do(p.delivery(id, jobBody("queued", "job_1"))); len(d.Events) > 0 {
					t.Errorf("a redelivered acceptance is recorded as %s, want no event", d.Events[0].Type)
				}
				if p.wantKeyHeld(!isReleased); !isReleased {
					p.Tick(6 * time.Minute)
					p.wantKeyHeld(outcome == events.OutcomePartial || outcome == events.OutcomeFailed) // `within` follows only a success
				}
			})
		}
	}
}

// A producer is not told that the action has or has not happened while a late job can still decide
// that, and is not told to use a new step that the business key would refuse.
func TestAdviceWhileLateJobRuns(t *testing.T) {
	for _, c := range []struct {
		outcome                  events.Outcome
		unique                   string
		running, ended, released wire.Advice
	}{
		{events.OutcomeSucceeded, uniqueInvoice, wire.AdviceAccepted, wire.AdviceDone, wire.AdviceNewStep},
		{events.OutcomeFailed, uniqueInvoice, wire.AdviceAskOperator, wire.AdviceAskOperator, wire.AdviceNewStep},
		{events.OutcomeFailed, "", wire.AdviceAskOperator, wire.AdviceNewStep, wire.AdviceNewStep},
	} {
		t.Run(fmt.Sprint(c.outcome, "/key=", c.unique != ""), func(t *testing.T) {
			p, operator := newPayoutsWithJobs(t, c.unique), rehearsal.Operator
			id := p.sendUnknown(false)
			wantAfter := func(command aggregate.Command, advice wire.Advice, hasLateJob bool) {
				t.Helper()
				d := p.Do(command)
				if v := p.State.View(p.State.Effect(id), p.At); d.Repeat || v.Advice != advice || v.LateJob != hasLateJob {
					t.Errorf("repeat, advice, late job = %v, %s, %v, want false, %s, %v", d.Repeat, v.Advice, v.LateJob, advice, hasLateJob)
				}
			}
			p.do(p.SettleAt(operator, id, c.outcome, cents(0)))
			wantAfter(p.delivery(id, jobBody("queued", "job_1")), c.running, true)
			wantAfter(p.FinishJob(operator, id, cents(0), false), c.ended, false)
			wantAfter(p.Correct(operator, id, cents(0), true), c.released, false)
		})
	}
}

func TestSecondPaymentRetakesReleasedKey(t *testing.T) {
	p := newPayoutsWithJobs(t, uniqueInvoice)
	id := p.sendUnknown(true)
	p.webhook(id, jobBody("paid", "job_1"))
	p.correct(id, 1, cents(0), true)
	p.webhook(id, jobBody("paid", "job_2"))
	p.wantKeyHeld(true)
}

// The failure of the original request says nothing about the job that the resubmission started.
func TestFailureWithoutReferenceEndsNoJobAfterResubmission(t *testing.T) {
	for _, outcome := range finalOutcomes {
		p := newPayoutsWithJobs(t, uniqueInvoice)
		id := p.sendUnknown(true)
		p.do(p.Settle(rehearsal.Operator, id, outcome))
		p.webhook(id, jobBody("queued", "job_1"))
		p.do(p.report(id, 402, jobBody("", "")))
		if d := p.Do(p.Correct(rehearsal.Operator, id, cents(0), true)); d.Refusal == nil {
			t.Errorf("settled as %s: the key is released while the job runs, want a refusal", outcome)
		}
		p.wantKeyHeld(true)
	}
}

func TestResultOfFinishedJobRetakesReleasedKey(t *testing.T) {
	// A failure at no cost agrees with the release.
	for result, isHeld := range map[string]bool{"paid": true, "failed": false, "queued": false} {
		t.Run(result, func(t *testing.T) {
			p := newPayoutsWithJobs(t, uniqueInvoice)
			id := p.sendUnknown(false)
			p.do(p.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
			p.webhook(id, jobBody("queued", "job_1"))
			p.do(p.FinishJob(rehearsal.Operator, id, cents(0), true))
			p.webhook(id, jobBody(result, "job_1"))
			p.wantKeyHeld(isHeld)
		})
	}
}

func TestAcceptanceAfterCorroboratedResultStartsNoJob(t *testing.T) {
	p := newPayoutsWithJobs(t, uniqueInvoice)
	id := p.sendUnknown(false)
	p.do(p.SettleAt(rehearsal.Operator, id, events.OutcomeFailed, cents(0)))
	p.webhook(id, jobBody("failed", "job_1"))
	p.do(p.report(id, 202, jobBody("", "job_1")))
	p.correct(id, 1, cents(0), true)
	p.wantKeyHeld(false)
}

func TestAuditRejectsCorrectionThatMisstatesLateJob(t *testing.T) {
	for want, isReported := range map[string]bool{"has not finished": true, "no job was waiting": false} {
		t.Run(want, func(t *testing.T) {
			p, operator := newPayoutsWithJobs(t, uniqueInvoice), rehearsal.Operator
			id := p.sendUnknown(false)
			p.do(p.Settle(operator, id, events.OutcomeNoEffect))
			forge := p.FinishJob
			if isReported {
				p.webhook(id, jobBody("queued", "job_1"))
				forge = p.Correct
			}
			p.do(p.Correct(operator, id, cents(0), false))
			c := forge(operator, id, cents(0), true)
			log, _ := p.force(operator.Actor(), id, events.Corrected{Number: 2, Cost: c.Cost, ReleaseKey: true, JobFinished: c.JobFinished,
				Evidence: p.State.Effect(id).Corrections[0].Evidence, Statement: c.Signed.Statement, Signature: c.Signed.Signature, PublicKey: c.Signed.PublicKey})
			if f := runAudit(log.rebuildHashChain()).First; f == nil || !strings.Contains(f.Message, want) {
				t.Errorf("finding %+v, want one that says %q", f, want)
			}
		})
	}
}

func TestResultFromLogFormat3EndsLateJob(t *testing.T) {
	p := &payouts{World: rehearsal.Reenact(t, 3), t: t, contract: newPayoutsWithJobs(t, uniqueInvoice).contract}
	p.do(aggregate.RegisterOperation{Contract: p.contract})
	p.do(aggregate.ChangePolicy{Text: permitAll})
	id := p.sendUnknown(false)
	p.do(p.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
	p.webhook(id, jobBody("failed", "job_1"))
	p.Upgrade()
	p.webhook(id, jobBody("queued", "job_1"))
	p.correct(id, 1, cents(0), true)
	p.wantKeyHeld(false)
}

// Each request starts a job, whose webhooks are duplicated, reordered and lost. The key is held while
// a job that the service has reported has no result, and an operator can always release it afterwards.
func TestLateJobsUnderRandomEvidence(t *testing.T) {
	random, operator := rand.New(rand.NewPCG(tiertest.Seed(t), 0)), rehearsal.Operator
	for range tiertest.Pick(50, 500, 3000) {
		p, requests := newPayoutsWithJobs(t, []string{uniqueInvoice, uniqueForMinutes}[random.IntN(2)]), 1+random.IntN(2)
		id, outcome := p.sendUnknown(requests > 1), finalOutcomes[random.IntN(4)]
		p.do(p.Settle(operator, id, outcome))
		story := fmt.Sprintf("%d requests, settled as %s", requests, outcome)
		results, isRunning := []string{"paid", "paid", "failed", "failed", "paid"}[random.IntN(4):], map[string]bool{}
		var sent []aggregate.Correct
		correct := func(c aggregate.Correct) {
			story += fmt.Sprintf(", correction %v/%v", c.ReleaseKey, c.JobFinished)
			sent = append(sent, c)
			if len(p.Do(c).Events) > 0 && c.JobFinished {
				for job := range isRunning {
					isRunning[job] = false
				}
			}
		}
		for range 8 {
			n := random.IntN(requests)
			job := fmt.Sprint("job_", n)
			switch step := random.IntN(10); {
			case step < 3:
				story += ", queued " + job
				p.webhook(id, jobBody("queued", job))
				if _, isKnown := isRunning[job]; !isKnown {
					isRunning[job] = true
				}
			case step < 5:
				story += ", " + results[n] + " " + job
				p.webhook(id, jobBody(results[n], job))
				isRunning[job] = false
			case step < 7:
				correct(p.Correct(operator, id, cents(0), true))
			case step == 7:
				correct(p.FinishJob(operator, id, cents(0), random.IntN(2) == 0))
			case step == 8 && len(sent) > 0:
				correct(sent[random.IntN(len(sent))])
			default:
				story += ", later"
				p.Tick(6 * time.Minute)
			}
		}
		for job, running := range isRunning {
			if running && p.isKeyFree() {
				t.Fatalf("%s: the key is free while %s runs, want it held", story, job)
			}
		}
		if p.Do(p.Correct(operator, id, cents(0), true)).Refusal != nil {
			p.do(p.FinishJob(operator, id, cents(0), true))
		}
		if !p.isKeyFree() {
			t.Fatalf("%s: the key is held after its release, want it free", story)
		}
		if f := runAudit(p.Entries).First; f != nil {
			t.Fatalf("%s: finding %+v, want none", story, *f)
		}
	}
}
