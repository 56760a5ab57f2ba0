package reconciler

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// lostRequestSettings is the form with which the node finishes a lost request.
const lostRequestSettings = `outcomes:
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile:
  auto: true
  settling_window: 2m
  ` + queryByKey + `
  rules:
    - {when: response.status == 200 && response.json.paid, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 200 && response.json.busy, outcome: no_effect, retry: true, provider_ref: response.json.id}
    - {when: response.status == 200 && response.json.declined, outcome: no_effect, provider_ref: response.json.id}
    - {when: response.status == 200 && response.json.failed, outcome: failed, provider_ref: response.json.id, cost: {usd_cents: "0"}}
    - {when: response.status == 404 || size(response.json.items) == 0, outcome: no_effect, retry: true}
`

const storyWindow = 2 * time.Minute

var absent, paid = respond(404, `{}`), respond(200, `{"paid": true, "id": "p1"}`)

func newLostRequest(t *testing.T, oldAndNew ...string) *story {
	t.Helper()
	return newStory(t, strings.NewReplacer(oldAndNew...).Replace(lostRequestSettings))
}

// loseRequest lets the claimed attempt time out, and asks for it after the window.
func (s *story) loseRequest() *aggregate.Effect {
	s.t.Helper()
	s.timeOut()
	s.wait(storyWindow)
	return s.query(absent)
}

func (s *story) wantAttempts(want int, state wire.State) {
	s.t.Helper()
	if got := s.verdict().Attempts; got != want || s.latest().State != state {
		s.t.Fatalf("the step has %d attempts, and the latest is %s; want %d and %s", got, s.latest().State, want, state)
	}
}

func wantInconclusive(t *testing.T, e *aggregate.Effect, detail string, isUnanswered bool) {
	t.Helper()
	a := e.Attempts[len(e.Attempts)-1]
	if e.State != wire.StateUnknown {
		t.Fatalf("the effect is %s, want unknown", e.State)
	}
	if !strings.Contains(a.Evidence.Detail, detail) || a.Unanswered != isUnanswered {
		t.Errorf("detail = %q, unanswered = %v; want %q and %v", a.Evidence.Detail, a.Unanswered, detail, isUnanswered)
	}
}

func TestEarlyQueriesLeaveTheAutomaticOnesToFinishTheStep(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		s := newLostRequest(t)
		s.timeOut()
		for range 2 * aggregate.MaxAttempts {
			wantInconclusive(t, s.query(absent), "the query was early", true)
		}
		s.lead(storyWindow - time.Second)
		s.wantAttempts(1, wire.StateUnknown)
		s.lead(3 * time.Second)
		s.wantAttempts(2, wire.StateAdmitted)
	})
}

// lateStory is a story whose writer remembers a report that came after the sweep.
type lateStory struct {
	*story
	reportedAt events.Instant
}

func (s lateStory) LateReportTime(events.EffectID) events.Instant { return s.reportedAt }

func TestLastQueryAwaitsNoRestartAfterALateReport(t *testing.T) {
	s := newLostRequest(t)
	s.loseNode()
	reportedAt := s.world.At
	for range aggregate.MaxAutoAttempts - 1 {
		s.wait(time.Hour)
		started := s.must(aggregate.AutoAttempt{EffectID: s.first, Dispatcher: s.world.Dispatcher()})
		end := s.world.End(s.first, events.OutcomeUnknown, false)
		end.AttemptID = started.AttemptID
		s.must(end)
	}
	s.wait(time.Hour)
	for _, at := range []events.Instant{0, reportedAt} {
		e, _ := New(Config{}, lateStory{s, at}, s).effectIfDue(s.first)
		if isDue, want := e != nil, at != 0; isDue != want {
			t.Errorf("with a late report at %d, the last query is due: %v, want %v", at, isDue, want)
		}
	}
}

func TestAnswerThatCanNeverCountUsesAnAttempt(t *testing.T) {
	s := newLostRequest(t, "== 0, outcome: no_effect, retry: true", "== 0, not_found: true")
	wantInconclusive(t, s.loseRequest(), "not_found_is_conclusive", false)
}

func TestAbsenceWaitsForEveryProcessThatMayStillSend(t *testing.T) {
	for name, lose := range map[string]func(*story){
		"the claim's node": (*story).loseNode,
		"a resubmission": func(s *story) {
			s.timeOut()
			s.must(s.start(events.MethodResubmitSameKey, respond(500, "")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLostRequest(t, "reconcile:\n", enforcedKey+"reconcile:\n  resubmit_same_key: true\n")
			lose(s)
			s.wait(time.Hour)
			wantInconclusive(t, s.query(absent), "has restarted", true)
			if got := s.verdict().Query.Node; got != rehearsal.Node {
				t.Errorf("the verdict waits for the node %q, want %q", got, rehearsal.Node)
			}
			s.restart()
			s.wait(storyWindow - time.Second)
			wantInconclusive(t, s.query(absent), "the query was early", true)
			s.wait(time.Second)
			s.query(absent)
			s.wantAttempts(2, wire.StateAdmitted)
		})
	}
}

func TestAutomaticQueriesWaitUntilAnAbsenceCanCount(t *testing.T) {
	for name, c := range map[string]struct {
		down    time.Duration
		queries int
	}{"the second waits for the window": {storyWindow + 10*time.Second, 2}, "the last waits for the restart": {time.Hour, 4}} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				s := newLostRequest(t)
				s.loseNode()
				s.pages = []operation.Response{absent}
				s.lead(c.down)
				s.restart()
				s.lead(storyWindow - time.Second)
				s.wantAttempts(1, wire.StateUnknown)
				s.lead(3 * time.Second)
				s.wantAttempts(2, wire.StateAdmitted)
				if len(s.queried) != c.queries {
					t.Errorf("%d queries, want %d", len(s.queried), c.queries)
				}
			})
		})
	}
}

// A query that can never prove an absence can still find the action.
func TestAutomaticQueriesDoNotWaitForAnAbsenceThatCannotCount(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		s := newLostRequest(t, "  settling_window: 2m\n", "")
		s.loseNode()
		s.pages = []operation.Response{absent, absent, absent, paid}
		s.lead(40 * time.Minute)
		s.wantAttempts(1, wire.StateSettled)
	})
}

func TestLedgerMakesFiveAttemptsAfterAbsences(t *testing.T) {
	s := newLostRequest(t)
	s.answerSend(respond(429, "")) // a refusal is no absence
	s.claim()
	for range 5 {
		s.loseRequest()
		s.claim()
	}
	e := s.loseRequest()
	s.wantAttempts(7, wire.StateSettled)
	now, _ := s.Now()
	concern := s.State().ConcernAt(e.ID, aggregate.Wait{}, now)
	if concern == nil || !s.State().ConcernView(concern, "", now).Absent {
		t.Fatalf("concern = %+v, want one about an absent step", concern)
	}
	s.must(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: e.ID})
	s.claim()
	s.loseRequest()
	s.wantAttempts(8, wire.StateSettled)
}

func TestAbsenceLeadsToARetryOnlyWhileTheKeyIsRetained(t *testing.T) {
	const retention = 30 * time.Minute
	lose := func(delay time.Duration) (*story, *aggregate.Effect) {
		s := newLostRequest(t, "reconcile:\n", "idempotency: {retention: 30m}\nreconcile:\n")
		s.timeOut()
		s.wait(delay)
		return s, s.query(absent)
	}
	s, e := lose(storyWindow)
	want := e.Claim.At.Add(retention - 70*time.Second)
	s.claim()
	s.answerSend(respond(429, ""))
	if got := s.latest().Prepared.Binding.ExpiresAt; got != want {
		t.Errorf("the third attempt expires at %v, want %v", got, want)
	}
	s, _ = lose(retention - 70*time.Second)
	s.wantAttempts(1, wire.StateSettled)
	_, e = lose(retention)
	wantInconclusive(t, e, "idempotency.retention", false)
}

func TestLedgerDoesNotRetryAnAcknowledgedAbsence(t *testing.T) {
	s := newLostRequest(t)
	s.timeOut()
	s.must(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: s.first, Reason: "paid by hand"})
	s.wait(storyWindow)
	e := s.query(absent)
	s.wantAttempts(1, wire.StateSettled)
	now, _ := s.Now()
	if s.State().ConcernView(s.State().EndedConcern(e.ID), "", now).Absent {
		t.Error("the step is listed as absent, want it to stay out of the command that sends those")
	}
	if got := s.verdict().Remedies[0].Risks; !slices.Contains(got, wire.RiskAcknowledged) {
		t.Errorf("the risks of a retry = %v, want the acknowledgement", got)
	}
}

func TestDeclineOnOnePageOutweighsARetryOnAnother(t *testing.T) {
	s := newLostRequest(t, "response.json.declined, outcome: no_effect, provider_ref: response.json.id", "response.json.declined, outcome: no_effect")
	s.timeOut()
	s.wait(storyWindow)
	s.query(withNextPage(respond(200, `{"declined": true}`)), respond(200, `{"items": []}`))
	s.wantAttempts(1, wire.StateSettled)
}

func withNextPage(r operation.Response) operation.Response {
	r.Headers = map[string]string{"link": `</more>; rel="next"`}
	return r
}

// The list has the action, but also an item on which the rule that looks for it fails.
func TestStatusAloneIsNoAbsenceAfterARuleHasFailed(t *testing.T) {
	s := newStory(t, `reconcile:
  settling_window: 2m
  `+queryByKey+`
  rules:
    - {when: "response.status == 200 && size(response.json.items.filter(c, c.key == idempotency_key)) > 0", outcome: succeeded}
    - {when: response.status == 200, outcome: no_effect, retry: true}
`)
	s.timeOut()
	s.wait(storyWindow)
	ours := string(s.latest().Prepared.Binding.IdempotencyKey)
	wantInconclusive(t, s.query(respond(200, `{"items": [{"key": "`+ours+`"}, {}]}`)), "reconcile.rules[0].when", false)
	s.query(respond(200, `{"items": [{"key": "another"}]}`))
	s.wantAttempts(2, wire.StateAdmitted)
}

func TestAbsenceProvesNothingIfAnEarlierRuleCouldNotReadTheResponse(t *testing.T) {
	for _, body := range []string{`{"paid": true, "id": ""}`, `{"paid": true, "id": "", "busy": true}`, "Please log in."} {
		s := newLostRequest(t, "size(response.json.items) == 0", "response.text != ''")
		s.timeOut()
		s.wait(storyWindow)
		if e := s.query(respond(200, body)); e.State != wire.StateUnknown {
			t.Errorf("after %s, the effect is %s, want unknown", body, e.State)
		}
	}
}

func TestAbsenceNeverCountsWhileAnMCPServerRuns(t *testing.T) {
	text := strings.Replace(storyContract, `kind: http, method: POST, url: "http://127.0.0.1:8099/payments"`, "kind: mcp, command: [/bin/server], tool: pay", 1)
	s := newStoryOf(t, text+lostRequestSettings)
	wantInconclusive(t, s.loseRequest(), "MCP server", false)
}

// While the second attempt is on its way, a query finds the record that the first one has left.
func TestRecordOfAnEarlierAttemptIsAnAbsence(t *testing.T) {
	for _, record := range []string{`"busy": true`, `"declined": true`, `"failed": true`} {
		stale := respond(200, `{"id": "p0", `+record+`}`)
		retry := func(oldAndNew ...string) *story {
			s := newLostRequest(t, oldAndNew...)
			s.answerSend(respond(429, ""))
			s.claim()
			s.timeOut()
			return s
		}
		s := retry()
		wantInconclusive(t, s.query(stale), "the query was early", true)
		s.wait(storyWindow)
		firstPage := withNextPage(stale)
		if e := s.query(withNextPage(respond(200, `{"items": ["pending"]}`)), stale); e.State != wire.StateUnknown {
			t.Errorf("%s: beside a record that no rule matches, the effect is %s, want unknown", record, e.State)
		}
		if e := s.query(firstPage, respond(500, "")); e.State != wire.StateUnknown {
			t.Errorf("%s: without the second page, the effect is %s, want unknown", record, e.State)
		}
		if e := s.query(firstPage, paid); e.Settled == nil || e.Settled.Outcome != events.OutcomeSucceeded {
			t.Errorf("%s: settled = %+v, want the success on the second page", record, e.Settled)
		}
		wantInconclusive(t, retry("  settling_window: 2m\n", "").query(stale), "settling_window", false)
		s = retry()
		s.wait(storyWindow)
		if e := s.query(firstPage, respond(200, `{"items": []}`)); e.Settled == nil || e.Settled.Evidence.Rule == "reconcile.rules[4]" {
			t.Errorf("%s: settled = %+v, want the record on the first page", record, e.Settled)
		}
	}
	for _, key := range []string{"", enforcedKey} {
		s := newLostRequest(t, "reconcile:\n", key+"reconcile:\n")
		s.timeOut()
		s.wait(storyWindow)
		s.query(respond(200, `{"busy": true, "id": "p0"}`))
		s.claim()
		s.timeOut()
		wantInconclusive(t, s.query(respond(200, `{"declined": true, "id": "p0"}`)), "the query was early", true)
		s.query(respond(200, `{"declined": true, "id": "p1"}`))
		s.wantAttempts(2, wire.StateSettled)
	}
}

// A slow query has found nothing, and a webhook or an operator has since shown the action.
func TestLateAbsenceContradictsNothing(t *testing.T) {
	s := newLostRequest(t)
	s.timeOut()
	end := s.start(events.MethodQuery, absent)
	s.must(s.world.Settle(rehearsal.Operator, s.first, events.OutcomeSucceeded))
	s.must(end)
	if got := s.latest().Contradicted; len(got) > 0 {
		t.Errorf("contradictions = %+v, want none", got)
	}
}

// A slow query has found the attempt's own record, and an operator has since misread it as a payment.
func TestLateFindingContradictsAnOperator(t *testing.T) {
	for _, record := range []string{`"busy": true`, `"declined": true`, `"failed": true`} {
		s := newLostRequest(t)
		s.timeOut()
		end := s.start(events.MethodQuery, respond(200, `{"id": "p1", `+record+`}`))
		s.must(s.world.Settle(rehearsal.Operator, s.first, events.OutcomeSucceeded))
		s.must(end)
		if got := s.latest().OpenContradictions(); got != 1 {
			t.Errorf("%s: %d open contradictions, want 1", record, got)
		}
		s.wantAttempts(1, wire.StateSettled)
	}
}

func TestVerdictRecommendsOnlyWhatCanHelp(t *testing.T) {
	const (
		retried  = "outcome: no_effect, retry: true}\n"
		manual   = "  auto: true\n"
		absence  = "response.status == 404 || size(response.json.items) == 0, "
		notFound = absence + "not_found: true}\n"
	)
	for name, c := range map[string]struct {
		changes []string
		delay   time.Duration
		answer  operation.Response
		why     string
		first   string
		waits   bool
	}{
		"an early query":           {nil, 0, absent, "was early", "query after wait", true},
		"an early query, no auto":  {[]string{manual, ""}, 0, absent, "was early", "query after wait", true},
		"an outage":                {[]string{manual, ""}, storyWindow, respond(503, ""), "status 503", "query", false},
		"no window":                {[]string{manual, "", "  settling_window: 2m\n", ""}, 0, absent, `"settling_window"`, "settle", false},
		"no window, but auto":      {[]string{"  settling_window: 2m\n", ""}, 0, absent, `"settling_window"`, "query after wait", true},
		"not conclusive":           {[]string{manual, "", absence + retried, notFound}, storyWindow, absent, `"not_found_is_conclusive"`, "settle", false},
		"not conclusive, so far":   {[]string{manual, "", absence + retried, notFound}, 0, absent, `"not_found_is_conclusive"`, "query after wait", true},
		"no rule for an absence":   {[]string{manual, "", absence, "response.status == 418, "}, storyWindow, absent, "reconcile.rules", "settle", false},
		"a resubmission can prove": {[]string{absence + retried, notFound, "reconcile:\n", enforcedKey + "reconcile:\n  resubmit_same_key: true\n"}, storyWindow, absent, "proves nothing", "resubmit_same_key", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLostRequest(t, c.changes...)
			s.timeOut()
			s.wait(c.delay)
			s.query(c.answer)
			v := s.verdict()
			first := string(v.Remedies[0].Method)
			if v.Remedies[0].Verb == wire.EffectSettle {
				first = "settle"
			}
			if slices.Contains(v.Remedies[0].After, wire.AfterWait) {
				first += " after wait"
			}
			if first != c.first || !strings.Contains(v.Query.Why, c.why) || (v.Query.At != 0) != c.waits {
				t.Errorf("the first remedy is %q, with %+v; want %q, a reason with %q, and a time: %v", first, *v.Query, c.first, c.why, c.waits)
			}
		})
	}
}

func TestAbsenceAfterARestoreIsNotRetried(t *testing.T) {
	s := newLostRequest(t)
	s.timeOut()
	s.restoreWithGap()
	wantInconclusive(t, s.query(absent), "the query was early", true) // a retry in the gap may still be booked
	s.wait(storyWindow)
	s.query(absent)
	s.wantAttempts(1, wire.StateSettled)
}
