package reconciler

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func withHeader(r operation.Response, name, value string) operation.Response {
	r.Headers = map[string]string{name: value}
	return r
}

func TestQueriesAndPollsForbidACachedAnswer(t *testing.T) {
	for name, begin := range map[string]func(*story){"query": (*story).timeOut, "poll": acceptJob} {
		tiertest.Bubble(t, func(t *testing.T) {
			s := newStory(t, inQuery("{when: response.status == 201, outcome: succeeded}", ", auto: true, auto_for: 1h"))
			begin(s)
			s.pages = []operation.Response{withNextPage(respond(200, `{}`)), respond(200, `{}`)}
			s.lead(3 * time.Second)
			for _, want := range [][2]string{{"Cache-Control", "no-cache"}, {"Pragma", "no-cache"}} {
				if !slices.Contains(s.asked.Header, want) {
					t.Errorf("the headers of the %s are %q, want %q among them", name, s.asked.Header, want)
				}
			}
		})
	}
}

func TestCachedAnswerProvesNoAbsence(t *testing.T) {
	empty := respond(200, `{"items": []}`)
	oldFirstPage := withNextPage(empty)
	oldFirstPage.Headers["age"] = "7"
	for name, c := range map[string]struct {
		pages  []operation.Response
		counts bool
	}{
		"a positive Age":           {pages: []operation.Response{withHeader(absent, "age", "1")}},
		"an empty list":            {pages: []operation.Response{withHeader(empty, "age", "600")}},
		"the first of two pages":   {pages: []operation.Response{oldFirstPage, empty}},
		"the second of two caches": {pages: []operation.Response{withHeader(absent, "age", "0, 12")}},
		"a malformed Age":          {pages: []operation.Response{withHeader(absent, "age", "-1")}},
		"RFC 9211":                 {pages: []operation.Response{withHeader(absent, "cache-status", "Edge; hit")}},
		"nginx":                    {pages: []operation.Response{withHeader(absent, "x-cache-status", "STALE")}},
		"Fastly":                   {pages: []operation.Response{withHeader(absent, "x-cache-hits", "0, 2")}},
		"Squid":                    {pages: []operation.Response{withHeader(absent, "x-cache", "HIT from proxy")}},
		"a refusal with retry":     {pages: []operation.Response{withHeader(respond(200, `{"busy": true, "id": "p1"}`), "age", "9")}},

		"an Age of zero":     {[]operation.Response{withHeader(absent, "age", "0")}, true},
		"a miss":             {[]operation.Response{withHeader(absent, "x-cache", "MISS from proxy")}, true},
		"a forwarded query":  {[]operation.Response{withHeader(absent, "cache-status", "Edge; fwd=stale")}, true},
		"a payment":          {[]operation.Response{withHeader(paid, "age", "600")}, true},
		"the only attempt's": {[]operation.Response{withHeader(respond(200, `{"declined": true, "id": "p1"}`), "age", "600")}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLostRequest(t)
			s.timeOut()
			s.wait(time.Hour)
			e := s.query(c.pages...)
			if c.counts {
				if e.State != wire.StateSettled {
					t.Errorf("the effect is %s, want settled", e.State)
				}
				return
			}
			wantInconclusive(t, e, "from a cache", true)
			if why := s.verdict().Query.Why; !strings.Contains(why, "cache") {
				t.Errorf("the verdict says %q, want it to name the cache", why)
			}
			s.query(absent)
			s.wantAttempts(2, wire.StateAdmitted)
		})
	}
}

func TestAnswerDatedInsideTheWindowProvesNoAbsence(t *testing.T) {
	for afterSend, counts := range map[time.Duration]bool{time.Second: false, storyWindow - time.Second: false, storyWindow + time.Second: true, -time.Hour: true} {
		s := newLostRequest(t)
		s.cfg.Now = func() time.Time { return s.world.At.Time() }
		s.timeOut()
		date := s.cfg.Now().Add(afterSend).UTC().Format(http.TimeFormat)
		s.wait(time.Hour)
		if e := s.query(withHeader(absent, "date", date)); (e.State == wire.StateSettled) != counts {
			t.Errorf("with a Date %v after the send, the effect is %s; want the absence to count: %v", afterSend, e.State, counts)
		}
	}
}

func TestAnswerDatedBeforeTheSendCanBeCached(t *testing.T) {
	for name, prepare := range map[string]func() *story{
		"the absence of the first attempt": func() *story { return newLostRequest(t) },
		"a list for all effects":           func() *story { return newLostRequest(t, "/${idempotency_key}", "") },
	} {
		s := prepare()
		s.cfg.Now = func() time.Time { return s.world.At.Time() }
		date := s.cfg.Now().Add(-time.Hour)
		if s.contract.QueryURLNamesEffect() {
			s.loseRequest()
			date = s.cfg.Now()
			s.wait(time.Minute)
			s.claim()
		}
		s.timeOut()
		s.wait(storyWindow)
		if e := s.query(withHeader(absent, "date", date.UTC().Format(http.TimeFormat))); e.State != wire.StateUnknown {
			t.Errorf("%s: the effect is %s, want unknown", name, e.State)
		}
	}
}

func TestCachedRecordOfAnEarlierAttemptProvesNothing(t *testing.T) {
	s := newLostRequest(t)
	s.answerSend(respond(429, ""))
	s.claim()
	s.timeOut()
	s.wait(time.Hour)
	wantInconclusive(t, s.query(withHeader(respond(200, `{"declined": true, "id": "p0"}`), "age", "3600")), "from a cache", true)
}

// A deletion's rule takes a 404 for its success.
func TestCachedNotFoundProvesNoOtherOutcome(t *testing.T) {
	s := newStory(t, inQuery("{when: response.status == 404, outcome: succeeded}", ""))
	s.timeOut()
	wantInconclusive(t, s.query(withHeader(absent, "age", "5")), "from a cache", true)
}

func TestFailureCountsAtOnceOnlyIfItIdentifiesARecord(t *testing.T) {
	const (
		ours, stranger = `{"key": "KEY", "status": "failed"}`, `{"key": "another", "status": "failed"}`
		search         = "response.json.items.exists(c, c.key == idempotency_key && c.status == 'failed')"
	)
	for name, c := range map[string]struct {
		when     string
		items    []string
		isRecord bool
	}{
		"a search for the key":        {search, []string{stranger, ours}, true},
		"the first item with the key": {"response.json.items.filter(c, c.key == idempotency_key)[0].status == 'failed'", []string{ours}, true},
		"a record, or an empty list":  {"size(response.json.items) == 0 || " + search, []string{ours}, true},
		"an empty list, or a record":  {"size(response.json.items) == 0 || " + search, nil, false},
		"no item with the key":        {"!response.json.items.exists(c, c.key == idempotency_key)", []string{stranger}, false},
		"no payment with the key":     {"!response.json.items.exists(c, c.key == idempotency_key && c.status == 'paid')", []string{ours}, false},
		"a filter without a result":   {"size(response.json.items.filter(c, c.key == effect_id)) == 0", []string{stranger}, false},
		"only other keys":             {"response.json.items.all(c, c.key != idempotency_key)", []string{stranger}, false},
		"anybody's item":              {"response.json.items[0].status == 'failed'", []string{stranger}, false},
		"a flag":                      {"!response.json.more", []string{ours}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t, "reconcile: {settling_window: 10m, "+queryByKey+`, rules: [{when: "`+c.when+`", outcome: failed}]}`)
			s.timeOut()
			e := s.query(s.list(c.items...))
			if !c.isRecord {
				wantInconclusive(t, e, "the query was early", true)
				if v := s.verdict(); v.Query.At == 0 || !strings.Contains(v.Query.Why, "was early") {
					t.Errorf("the outlook is %+v, want the end of the window as the time for the next query", *v.Query)
				}
				s.wait(10 * time.Minute)
				e = s.query(s.list(c.items...))
			}
			if e.Settled == nil || e.Settled.Outcome != events.OutcomeFailed {
				t.Errorf("settled = %+v, want a failure", e.Settled)
			}
		})
	}
}

// Services echo the key, and give each response an ID.
func TestFailureIsNotDeceivedByAnEnvelope(t *testing.T) {
	const id = "response.json.id"
	for name, c := range map[string]struct {
		when, reference string
		status          int64
		body            string
		isRecord        bool
	}{
		"another effect's list": {"!response.json.data.exists(p, p.key == idempotency_key && p.state == 'paid')", id, 200, `{"id": "r1", "data": [{"key": "x"}]}`, false},
		"a default reference":   {"response.json.state != 'paid'", "response.json.?id.orValue('no id')", 200, `{"state": "?"}`, false},
		"a header's reference":  {"response.json.state != 'paid'", "response.headers['x-request-id']", 200, `{"state": "?"}`, false},
		"an outage":             {"response.json.state != 'paid'", id, 503, `{"id": "r1", "state": "error"}`, false},
		"an error with the key": {"response.json.error == 'no payment ' + idempotency_key", "", 400, `{"error": "no payment KEY"}`, false},
		"a count of zero":       {"response.json.key == idempotency_key && response.json.total == 0", id, 200, `{"id": "r1", "key": "KEY", "total": 0}`, false},
		"null under the key":    {"response.json.results[idempotency_key] == null", "", 200, `{"results": {"KEY": null}}`, false},
		"a nested list":         {"size(response.json.results[0].rows) < 1", id, 200, `{"id": "r1", "results": [{"rows": []}]}`, false},
		"an omitted list":       {"response.json.?data.orValue([]) == []", id, 200, `{"id": "r1"}`, false},
		"an omitted record":     {"!has(response.json.payment)", id, 200, `{"id": "r1"}`, false},
		"a filter by invoice":   {"size(response.json.data.filter(p, p.invoice == 'INV-7')) == 0", id, 200, `{"id": "r1", "data": [{"invoice": "x"}]}`, false},
		"a word for nothing":    {"response.json.state in ['NOT_FOUND', 'failed']", id, 200, `{"id": "r1", "state": "NOT_FOUND"}`, false},
		"a list with a status":  {"response.json.status == 'ok' && size(response.json.data) == 0", id, 200, `{"id": "r1", "status": "ok", "data": []}`, false},

		"a decline":            {"response.json.state == 'declined'", id, 402, `{"id": "p1", "state": "declined"}`, true},
		"a flag":               {"!response.json.success && sent_status == 0", id, 200, `{"id": "p1", "success": false}`, true},
		"nothing was captured": {"response.json.state == 'declined' && response.json.captured == 0", id, 200, `{"id": "p1", "state": "declined", "captured": 0}`, true},
		"no captures": {"response.json.key == idempotency_key && response.json.state == 'declined' && size(response.json.captures) == 0", id, 200,
			`{"id": "p1", "key": "KEY", "state": "declined", "captures": []}`, true},
	} {
		rule := fmt.Sprintf(`{when: %q, outcome: failed, provider_ref: %q}`, c.when, c.reference)
		rule = strings.Replace(rule, `, provider_ref: ""`, "", 1)
		for kind, begin := range map[string]func(*story){"unknown": (*story).timeOut, "job": acceptJob} {
			t.Run(name+", "+kind, func(t *testing.T) {
				s := newStory(t, inQuery(rule, ", settling_window: 10m"))
				begin(s)
				body := strings.ReplaceAll(c.body, "KEY", string(s.latest().Prepared.Binding.IdempotencyKey))
				e := s.query(withHeader(respond(c.status, body), "x-request-id", "r1"))
				if hasEnded := e.Settled != nil && !e.Accepted(); hasEnded != c.isRecord {
					t.Errorf("an early query has ended the effect: %v, want %v", hasEnded, c.isRecord)
				}
				if last := e.Attempts[len(e.Attempts)-1]; !c.isRecord && last.Evidence.Rule != "reconcile.rules[0]" {
					t.Errorf("evidence = %+v, want the first rule to match", *last.Evidence)
				}
			})
		}
	}
}

func TestFailureWithoutARecordNeedsEveryPage(t *testing.T) {
	s := newListStory(t, `{when: "!response.json.items.exists(c, c.key == idempotency_key)", outcome: failed}`)
	s.timeOut()
	s.wait(storyWindow)
	if e := s.query(withNextPage(s.list()), s.list("paid")); e.Settled == nil || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Errorf("settled = %+v, want the payment on the second page", e.Settled)
	}
}

func TestUnnamedFailureHidesNoOtherAttemptsRecord(t *testing.T) {
	s := newStory(t, `outcomes: [{when: response.status == 429, outcome: no_effect, retry: true}]
reconcile: {settling_window: 2m, `+queryByKey+`, rules: [{when: "response.json.items.exists(c, c.status == 'failed')", outcome: failed}]}`)
	s.answerSend(respond(429, ""))
	s.claim()
	s.timeOut()
	s.wait(storyWindow)
	wantInconclusive(t, s.query(s.list("failed", "pending")), "item 2", false)
}

func TestRecordFromBeforeAGapNeedsAWindow(t *testing.T) {
	s := newLostRequest(t, "  settling_window: 2m\n", "")
	s.timeOut()
	s.restoreWithGap()
	wantInconclusive(t, s.query(respond(200, `{"declined": true, "id": "p0"}`)), "settling_window", false)
}
