package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// submitAcceptedJob submits the step and reports that the service accepted the request as a job.
func (w retryFixture) submitAcceptedJob() events.EffectID {
	report := w.Report(w.submitAndClaim(), events.OutcomeSucceeded, nil)
	report.Result.Means, report.Result.ProviderRef = events.MeansAccepted, "job_7"
	report.Result.Evidence.Result = events.Raw(`{"status":"queued"}`)
	return w.mustDo(report)
}

func TestAcceptedJobIsPolledWithBackoff(t *testing.T) {
	w := newRetryFixture(t)
	id := w.submitAcceptedJob()
	var seconds []int
	for since := w.At; w.State.Effect(id).Polling != nil; {
		startAutoAttempt(t, w.World, id)
		seconds = append(seconds, int(w.At.Sub(since)/time.Second))
		end := w.End(id, events.OutcomeSucceeded, false)
		end.Result.Means = events.MeansAccepted
		w.mustDo(end)
	}
	if want := []int{1, 3, 7, 15, 31, 63, 127, 255, 511, 600}; !slices.Equal(seconds, want) {
		t.Errorf("polled after %v seconds, want %v", seconds, want)
	}
	if next, _ := w.State.NextAuto(); next != "" {
		t.Error("the job is polled after auto_for")
	}
	if n := len(w.State.Effect(id).Attempts); n > 8 {
		t.Errorf("the record keeps %d polls", n)
	}
	if d := mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, ""))); d.AttemptID == "" {
		t.Error("the polls used up the operator's attempts")
	}
}

func TestPollingSurvivesEvictionAndEndsAtCompletion(t *testing.T) {
	w := newRetryFixture(t)
	id := w.submitAcceptedJob()
	w.Tick(48 * time.Hour) // Simulate two days of downtime.
	w.mustDo(aggregate.Collect{Limit: 10})
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	snapshot := newMemSnapshot(w.State, stored)
	restarted, err := aggregate.Restore(snapshot, 0)
	if err != nil {
		t.Fatal(err)
	}
	evicted := w.State.Branch()
	evicted.Evict(snapshot, 0)
	for _, s := range []*aggregate.State{restarted, evicted} {
		if next, _ := s.NextAuto(); next != id || !s.InMemory(id) {
			t.Fatalf("the next poll is for %q", next)
		}
	}
	w.mustDo(aggregate.AutoAttempt{EffectID: id, Dispatcher: w.Dispatcher()})
	end := w.End(id, events.OutcomeFailed, false)
	end.Result.Evidence.Result = events.Raw(`{"status":"bounced"}`)
	w.mustDo(end)
	if v := w.view(id); v.Completion == nil || string(v.Result) != `{"status":"bounced"}` {
		t.Errorf("%+v", v)
	}
	w.Tick(time.Second)
	if w.mustDo(aggregate.Collect{Limit: 10}); w.State.Effect(id) != nil {
		t.Error("the completed job is not collected")
	}
}

func TestCompletionStopsPolling(t *testing.T) {
	w := newRetryFixture(t)
	id := w.mustDo(w.Settle(rehearsal.Operator, w.submitAcceptedJob(), events.OutcomeSucceeded))
	if next, _ := w.State.NextAuto(); next != "" || string(w.view(id).Result) != `{"status":"queued"}` {
		t.Errorf("next poll %q, result %s", next, w.view(id).Result)
	}
}

// newLedgerWithAcceptedJob returns a test ledger and the ID of an effect that the service has
// accepted as a job. Webhooks refer to that job as "job_1".
func newLedgerWithAcceptedJob(t *testing.T) (*rehearsal.World, events.EffectID) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  provider_ref: request.json.id
  rules: [{when: request.json.paid, outcome: succeeded}]
`)}))
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	wantRefusal(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded}}), wire.UnknownEffect)
	mustSucceed(t, w.Do(w.Claim(id)))
	report := w.Report(id, events.OutcomeSucceeded, nil)
	report.Result.Means, report.Result.ProviderRef = events.MeansAccepted, "job_1"
	mustSucceed(t, w.Do(report))
	return w, id
}

func TestWebhookFindsEvictedEffectByReference(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	snapshot := newMemSnapshot(w.State, stored)
	w.State = w.State.Branch()
	if w.State.Evict(snapshot, 0); w.State.InMemory(id) {
		t.Fatal("the effect is still in memory, so the test is ineffective")
	}
	if found := append(w.State.EffectsWithReference("charge", "job_"), w.State.EffectsWithReference("note", "job_1")...); len(found) > 0 {
		t.Error("another reference or operation matches")
	}
	for _, repeat := range []bool{false, true} {
		if found := w.State.EffectsWithReference("charge", "job_1"); len(found) != 1 || found[0].ID != id {
			t.Fatalf("found %d effects", len(found))
		}
		d := mustSucceed(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted}}))
		if d.Repeat != repeat || w.State.Effect(id).Completion == nil {
			t.Errorf("repeat: %v, events: %v", d.Repeat, d.Events)
		}
	}
	checkAudit(t, w)
}

func TestWebhookWithUndeclaredOutcomeIsRejected(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	for _, o := range []events.Outcome{events.OutcomeUnknown, events.OutcomeFailed, events.OutcomeNoEffect} {
		wantRefusal(t, w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: o}}), wire.InvalidRequest)
	}
	forged := w.Report(id, events.OutcomeNoEffect, nil)
	forged.Result.Evidence.Source = aggregate.SourceWebhook
	mustSucceed(t, w.Do(forged))
	a := audit.New()
	for i := range w.Entries {
		a.Body(w.Entries[i].Body)
	}
	if first := a.Report().First; first == nil || first.Code != audit.ContractMismatch {
		t.Errorf("the audit finds %v", first)
	}
}

// acceptanceWebhook is the part of a contract that lets a webhook report an accepted job.
const acceptanceWebhook = `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.pending, outcome: succeeded, means: accepted}]
`

// overtake starts a reconciliation attempt, and delivers a webhook that accepts "job_1". It returns the
// command that reports the attempt's late result. With an empty method, that is the original send's result.
func (w retryFixture) overtake(id events.EffectID, m events.Method, o events.Outcome, ref string, cents int64) aggregate.Command {
	w.t.Helper()
	if m != "" {
		w.mustDo(w.Start(rehearsal.Operator, id, m))
	}
	w.deliver(id, acceptedJob1)
	if m == "" {
		report := w.Report(id, o, usdCents(cents))
		report.Result.ProviderRef = ref
		return report
	}
	end := w.End(id, o, false)
	end.Result.ProviderRef, end.Result.Cost = ref, usdCents(cents)
	return end
}

func TestOvertakenSuccessCompletesTheJob(t *testing.T) {
	for _, m := range []events.Method{"", events.MethodQuery, events.MethodResubmitSameKey} {
		for name, c := range map[string]struct {
			outcome                     events.Outcome
			ref                         string
			cents                       int64
			isCompleted, isContradicted bool
		}{
			"a cheaper success":   {events.OutcomeSucceeded, "job_1", 1, true, false},
			"without a reference": {events.OutcomeSucceeded, "", 1, m != events.MethodResubmitSameKey, false},
			"another reference":   {events.OutcomeSucceeded, "job_2", 1, false, true},
			"above the maximum":   {events.OutcomeSucceeded, "job_1", 9000, false, true},
			"a failure":           {events.OutcomeFailed, "job_1", 0, false, true},
		} {
			t.Run(name+"/"+string(m), func(t *testing.T) {
				w := retryFixture{rehearsal.New(), t}
				w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + acceptanceWebhook)})
				id := w.lose(w.submit())
				late := w.overtake(id, m, c.outcome, c.ref, c.cents)
				w.mustDo(late)
				if e := w.State.Effect(id); e.Accepted() == c.isCompleted || (e.OpenContradictions() > 0) != c.isContradicted {
					t.Errorf("completion = %v with %d contradictions, want completed: %t, contradicted: %t",
						e.Completion, e.OpenContradictions(), c.isCompleted, c.isContradicted)
				}
				if c.isCompleted {
					w.wantCharged(id, c.cents)
				}
				if d := w.Do(late); len(d.Events) > 0 {
					t.Errorf("a second delivery logged %v, want nothing", d.Events)
				}
				checkAuditAndDigest(t, w.World)
			})
		}
	}
}

// The query cannot tell the attempts apart, so it may have found the payment that was returned.
func TestOvertakenSuccessOfAReturnedPaymentCompletesNothing(t *testing.T) {
	w := newBillFixture(t)
	text := strings.Replace(rehearsal.Bill(1).Text, "key=${idempotency_key}", "account=${payload.account}", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text + acceptanceWebhook)})
	first := w.report(w.submitAndClaim(1), events.OutcomeSucceeded, "job_1", 5).EffectID
	w.release(first)
	second := w.lose(w.mustDo(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: first, Replace: true}))
	w.mustDo(w.overtake(second, events.MethodQuery, events.OutcomeSucceeded, "job_1", 1))
	if e := w.State.Effect(second); !e.Accepted() {
		t.Errorf("completion = %v, want none", e.Completion)
	}
}

func TestSpooledCopyOfACompletionIsARepeat(t *testing.T) {
	w := retryFixture{rehearsal.New(), t}
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + acceptanceWebhook)})
	report := w.overtake(w.lose(w.submit()), "", events.OutcomeSucceeded, "job_1", 1).(aggregate.Report)
	w.mustDo(report)
	report.AuditIncomplete = true
	if d := mustSucceed(t, w.Do(report)); len(d.Events) > 0 {
		t.Errorf("the spooled copy logged %v, want nothing", d.Events)
	}
}

// costWebhook is like acceptanceWebhook, and also has rules for the results of a job.
const costWebhook = `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules:
    - {when: request.json.pending, outcome: succeeded, means: accepted}
    - {when: request.json.paid, outcome: succeeded, cost: {usd_cents: request.json.amount}}
    - {when: request.json.short, outcome: partial, cost: {usd_cents: request.json.amount}}
    - {when: request.json.failed, outcome: failed, final: true, cost: {usd_cents: request.json.amount}}
`

// newJobFixture returns an unknown effect with a maximum of 100 cents, whose contract has costWebhook.
func newJobFixture(t *testing.T) (retryFixture, events.EffectID) {
	w := retryFixture{rehearsal.New(), t}
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + costWebhook)})
	id := w.lose(w.submit())
	if most := w.State.Effect(id).Prepared.Binding.MaxCost["usd_cents"]; most != 100 {
		t.Fatalf("the maximum is %d, want 100", most)
	}
	return w, id
}

func paid(ref string, cents int64) aggregate.Result {
	return aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, ProviderRef: ref, Cost: usdCents(cents),
		Evidence: events.Evidence{Detail: fmt.Sprintf("%s is paid with %d cents", ref, cents)}}
}

func (w retryFixture) wantAlarms(id events.EffectID, want int) {
	w.t.Helper()
	if got := w.State.Effect(id).OpenContradictions(); got != want {
		w.t.Errorf("%d contradictions are open, want %d", got, want)
	}
}

func TestOvertakenSuccessWithoutACostContradictsALaterFailure(t *testing.T) {
	w, id := newJobFixture(t)
	late := w.overtake(id, events.MethodQuery, events.OutcomeSucceeded, "job_1", 0).(aggregate.EndAttempt)
	late.Result.Cost = nil
	w.mustDo(late)
	w.deliver(id, aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "job_1", Cost: usdCents(0)})
	w.wantCharged(id, 100)
	w.wantAlarms(id, 1)
	checkAuditAndDigest(t, w.World)
}

func TestOvertakenSuccessDoesNotLowerAContradictedCost(t *testing.T) {
	w, id := newJobFixture(t)
	late := w.overtake(id, events.MethodQuery, events.OutcomeSucceeded, "job_1", 30)
	w.report(id, events.OutcomeSucceeded, "job_1", 150)
	w.mustDo(late)
	w.wantCharged(id, 150)
	checkAuditAndDigest(t, w.World)
}

func TestCostOfAJobIsComparedWithAnEarlierCorrection(t *testing.T) {
	for name, c := range map[string]struct {
		corrected, reported, charged int64
		isAfterCompletion            bool
		alarms                       int
	}{
		"above the correction":        {corrected: 10, reported: 90, charged: 90, alarms: 1},
		"as corrected":                {corrected: 10, reported: 10, charged: 10},
		"below the correction":        {corrected: 10, reported: 5, charged: 10},
		"the cost that was corrected": {corrected: 10, reported: 100, charged: 10},
		"above a restored write-off":  {corrected: 0, reported: 150, charged: 150, alarms: 1},
		"within a restored write-off": {corrected: 0, reported: 90, charged: 100},
		"a correction at the end":     {corrected: 10, reported: 90, charged: 10, isAfterCompletion: true},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := newJobFixture(t)
			w.deliver(id, acceptedJob1)
			if !c.isAfterCompletion {
				w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(c.corrected), false))
			}
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
			w.mustDo(w.End(id, events.OutcomeSucceeded, false))
			w.Tick(time.Second)
			if c.isAfterCompletion {
				w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(c.corrected), false))
			}
			w.deliver(id, paid("job_1", c.reported))
			w.deliver(id, paid("job_1", c.reported))
			w.wantCharged(id, c.charged)
			w.wantAlarms(id, c.alarms)
			checkAuditAndDigest(t, w.World)
		})
	}
}

// The service ignores the idempotency key, so that a resubmission makes a second payment.
func TestCompletionKeepsTheAlarmAndCostOfAnotherPayment(t *testing.T) {
	for name, c := range map[string]struct{ other, own, charged int64 }{
		"the other costs more":  {other: 150, own: 30, charged: 150},
		"the other costs less":  {other: 20, own: 30, charged: 30},
		"both cost the maximum": {other: 100, own: 100, charged: 100},
		"nothing is returned":   {other: 20, own: 250, charged: 250},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := newJobFixture(t)
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			w.deliver(id, acceptedJob1)
			w.deliver(id, paid("job_2", c.other))
			w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(100+c.other), false))
			w.wantAlarms(id, 0)
			for range 2 {
				w.deliver(id, paid("job_1", c.own))
				w.deliver(id, paid("job_2", c.other))
			}
			if w.State.Effect(id).Accepted() {
				t.Error("the job is not completed")
			}
			w.wantCharged(id, c.charged)
			w.wantAlarms(id, 1)
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestCostAsCorrectedAgainIsNoContradiction(t *testing.T) {
	w, id := newJobFixture(t)
	w.deliver(id, acceptedJob1)
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(10), false))
	w.deliver(id, paidJob1)
	w.Tick(time.Second)
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(50), false))
	w.deliver(id, paid("job_1", 50))
	w.wantAlarms(id, 0)
}

func TestCompletionRestatesOnlyAPaymentThatStands(t *testing.T) {
	accepted := aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, ProviderRef: "job_2"}
	partial := aggregate.Result{Outcome: events.OutcomePartial, ProviderRef: "job_2", Cost: usdCents(90)}
	for name, c := range map[string]struct {
		reports []aggregate.Result
		charged int64
		alarms  int
	}{
		"returned":                   {[]aggregate.Result{paid("job_2", 150), failedJob2}, 30, 0},
		"accepted after its failure": {[]aggregate.Result{failedJob2, accepted}, 30, 0},
		"before a returned one":      {[]aggregate.Result{paid("job_3", 120), paid("job_2", 150), failedJob2}, 120, 1},
		"partial":                    {[]aggregate.Result{partial}, 90, 1},
		"finished by an operator":    {[]aggregate.Result{accepted}, 30, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := newJobFixture(t)
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			w.deliver(id, acceptedJob1)
			for _, r := range c.reports {
				w.deliver(id, r)
			}
			correct := w.Correct
			if w.view(id).LateJob {
				correct = w.FinishJob
			}
			w.mustDo(correct(rehearsal.Operator, id, usdCents(200), false))
			w.deliver(id, paid("job_1", 30))
			w.wantCharged(id, c.charged)
			w.wantAlarms(id, c.alarms)
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestCompletionDoesNotRestateTheJobsOwnReport(t *testing.T) {
	w, id := newJobFixture(t)
	w.mustDo(w.overtake(id, events.MethodQuery, events.OutcomeSucceeded, "job_1", 150))
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(30), false))
	w.deliver(id, paid("result_9", 30))
	w.wantCharged(id, 30)
	w.wantAlarms(id, 0)
}

// Releases up to 0.9.0 recorded this acceptance as a contradiction in cost, and their audit rejected that.
func TestLateAcceptanceWithTheResultsReference(t *testing.T) {
	w, id := newJobFixture(t)
	w.deliver(id, acceptedJob1)
	w.deliver(id, paid("result_9", 30))
	late := aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, ProviderRef: "result_9", Cost: usdCents(150)}
	w.deliver(id, late)
	w.wantCharged(id, 30)
	w.wantAlarms(id, 0)

	late.ProviderRef = "result_8"
	w.deliver(id, late)
	asReleased := strings.NewReplacer(`"result_8"`, `"result_9"`, `["provider_ref","cost"]`, `["cost"]`)
	last := len(w.Entries) - 1
	a := audit.New()
	for _, entry := range w.Entries[:last] {
		a.Body(entry.Body)
	}
	body := asReleased.Replace(string(w.Entries[last].Body))
	if !strings.Contains(body, `["cost"]`) {
		t.Fatalf("the entry has no contradiction in cost: %s", body)
	}
	a.Body([]byte(body))
	if first := a.Report().First; first != nil {
		t.Errorf("the audit finds %v", first)
	}
}

func TestRestatedPaymentDoesNotEndAnotherJob(t *testing.T) {
	w, id := newJobFixture(t)
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	w.deliver(id, acceptedJob1)
	w.deliver(id, aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, ProviderRef: "job_3"})
	w.deliver(id, paid("job_2", 150))
	mustSucceed(t, w.acknowledge(id))
	w.deliver(id, paid("job_1", 30))
	w.wantCharged(id, 150)
	w.wantAlarms(id, 1)
	if !w.view(id).LateJob {
		t.Error("job_3 has ended, want it to be running")
	}
	checkAuditAndDigest(t, w.World)
}
