package aggregate_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// drawJobReport draws a service's report about a job whose maximum is 100 cents.
func drawJobReport(t *rapid.T) aggregate.Result {
	r := rapid.SampledFrom([]aggregate.Result{
		{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted},
		{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted},
		{Outcome: events.OutcomePartial},
		{Outcome: events.OutcomeFailed},
		{Outcome: events.OutcomeNoEffect},
	}).Draw(t, "outcome")
	r.ProviderRef = rapid.SampledFrom([]string{"job_1", "job_2", "job_3", ""}).Draw(t, "reference")
	if r.Outcome != events.OutcomeNoEffect {
		r.Cost = drawJobCost(t)
	}
	r.Evidence.Named = events.CanonicalOf(map[string]any{"means": r.Means, "provider_ref": r.ProviderRef, "cost": r.Cost})
	return r
}

func drawJobCost(t *rapid.T) events.Amounts {
	return rapid.SampledFrom([]events.Amounts{nil, usdCents(0), usdCents(30), usdCents(90), usdCents(100), usdCents(150)}).Draw(t, "cost")
}

// In every order of reports and corrections about an accepted job, the audit accepts the log, and an
// immediate redelivery changes neither the cost nor the alarm.
func TestJobsPassTheAuditUnderRandomCommands(t *testing.T) {
	contract := rehearsal.Contract(rehearsal.RetryingCharge().Text + costWebhook)
	rapid.Check(t, func(rt *rapid.T) {
		w := retryFixture{rehearsal.New(), t}
		w.mustDo(aggregate.RegisterOperation{Contract: contract})
		id := w.lose(w.submit())
		method := rapid.SampledFrom([]events.Method{events.MethodQuery, events.MethodResubmitSameKey}).Draw(rt, "method")
		w.mustDo(w.Start(rehearsal.Operator, id, method))
		acceptance := acceptedJob1
		acceptance.ProviderRef, acceptance.Cost = rapid.SampledFrom([]string{"job_1", ""}).Draw(rt, "job"), drawJobCost(rt)
		w.deliver(id, acceptance)

		deliver := func(rt *rapid.T) {
			webhook := aggregate.ReportWebhook{EffectID: id, Result: drawJobReport(rt)}
			w.Do(webhook)
			for _, ev := range w.Do(webhook).Events {
				if ev.Type != events.TypeCorroborated { // it can still give the effect its first reference
					rt.Fatalf("a redelivery logged %s", ev.Type)
				}
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"webhook":         deliver,
			"another webhook": deliver,
			"query":           func(*rapid.T) { w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)) },
			"response": func(rt *rapid.T) {
				r := drawJobReport(rt)
				end := w.End(id, r.Outcome, false)
				end.Result.Means, end.Result.ProviderRef, end.Result.Cost, end.Result.Evidence.Named = r.Means, r.ProviderRef, r.Cost, r.Evidence.Named
				w.Do(end)
			},
			"correct": func(rt *rapid.T) {
				correct := w.Correct
				if rapid.Bool().Draw(rt, "job finished") {
					correct = w.FinishJob
				}
				w.Do(correct(rehearsal.Operator, id, drawJobCost(rt), rapid.Bool().Draw(rt, "release")))
			},
			"acknowledge": func(*rapid.T) { w.acknowledge(id) },
			"settle": func(rt *rapid.T) {
				r := drawJobReport(rt)
				w.Do(w.SettleAt(rehearsal.Operator, id, r.Outcome, r.Cost))
			},
			"wait": func(*rapid.T) { w.Tick(time.Second) },
		})
		checkAuditAndDigest(rt, w.World)
	})
}
