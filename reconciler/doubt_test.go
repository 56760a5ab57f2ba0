package reconciler

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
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
