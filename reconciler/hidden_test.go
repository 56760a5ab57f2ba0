package reconciler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const noItemHasTheKey = `{when: "!response.json.items.exists(c, c.key == idempotency_key)", outcome: no_effect, retry: true}`

// newListStory has a service that lists one record for each attempt. Its rules put the mildest failure first.
func newListStory(t *testing.T, lastRule string) *story {
	t.Helper()
	rules := ""
	for _, r := range [][2]string{{"paid", "succeeded"}, {"busy", "no_effect, retry: true"}, {"declined", "no_effect"}, {"failed", "failed"}} {
		found := fmt.Sprintf("response.json.items.filter(c, c.key == idempotency_key && c.status == '%s')", r[0])
		rules += fmt.Sprintf("    - {when: \"size(%s) > 0\", provider_ref: \"%[1]s[0].id\", outcome: %s}\n", found, r[1])
	}
	return newStory(t, `outcomes:
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile:
  settling_window: 2m
  not_found_is_conclusive: true
  `+queryByKey+`
  rules:
`+rules+"    - "+lastRule+"\n")
}

// list returns a page with a record of the step for each status. An item that begins with a brace is kept as it is.
func (s *story) list(items ...string) operation.Response {
	var texts []string
	for _, item := range items {
		if !strings.HasPrefix(item, "{") {
			item = fmt.Sprintf(`{"key": "KEY", "id": "id-%s", "status": "%[1]s"}`, item)
		}
		texts = append(texts, strings.ReplaceAll(item, "KEY", string(s.latest().Prepared.Binding.IdempotencyKey)))
	}
	return respond(200, `{"more": false, "items": [`+strings.Join(texts, ", ")+`]}`)
}

func (s *story) restoreWithGap() {
	lost := s.world.At
	s.wait(time.Hour)
	s.must(aggregate.ConfirmPlace{HistoryMissing: true, Since: lost,
		Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"pay"}}})
}

func TestEarlierAttemptsRecordHidesNoOther(t *testing.T) {
	const stranger, nameless = `{"key": "another", "id": "x", "status": "paid"}`, `{"key": "KEY", "id": null, "status": "paid"}`
	for name, c := range map[string]struct {
		pages    [][]string
		outcome  events.Outcome // empty if the effect stays unknown
		attempts int
	}{
		"alone":                         {[][]string{{"busy"}}, events.OutcomeNoEffect, 3},
		"beside a stranger":             {[][]string{{stranger, "busy"}, {stranger}}, events.OutcomeNoEffect, 3},
		"a decline after a refusal":     {[][]string{{"busy"}, {"declined"}}, events.OutcomeNoEffect, 2},
		"a failure after a refusal":     {[][]string{{"busy"}, {"failed"}}, events.OutcomeFailed, 2},
		"a failure before a decline":    {[][]string{{"failed"}, {"declined"}}, events.OutcomeFailed, 2},
		"a failure after a decline":     {[][]string{{"declined"}, {"failed"}}, events.OutcomeFailed, 2},
		"beside a decline":              {[][]string{{"busy", "declined"}}, "", 2},
		"beside a failure":              {[][]string{{"declined", "failed"}}, "", 2},
		"beside a pending record":       {[][]string{{"busy", "pending"}}, "", 2},
		"a decline beside a nameless":   {[][]string{{"declined", nameless}}, "", 2},
		"a failure beside a nameless":   {[][]string{{"failed", nameless}}, "", 2},
		"a payment that breaks a rule":  {[][]string{{"busy", "paid", `{"status": "paid"}`}}, "", 2},
		"more items than can be judged": {[][]string{append(strings.Fields(strings.Repeat("busy ", 1000)), stranger)}, "", 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newListStory(t, noItemHasTheKey)
			s.answerSend(respond(429, ""))
			s.claim()
			s.timeOut()
			s.wait(storyWindow)
			var pages []operation.Response
			for i, items := range c.pages {
				page := s.list(items...)
				if i < len(c.pages)-1 {
					page = withNextPage(page)
				}
				pages = append(pages, page)
			}
			var outcome events.Outcome
			if e := s.query(pages...); e.Settled != nil {
				outcome = e.Settled.Outcome
			}
			if got := s.verdict().Attempts; outcome != c.outcome || got != c.attempts {
				t.Errorf("outcome %q after %d attempts, want %q after %d", outcome, got, c.outcome, c.attempts)
			}
		})
	}
}

func TestItemOnWhichARuleFailsHidesNoPayment(t *testing.T) {
	const keyless = `{"id": "x", "status": "paid"}`
	for _, last := range []string{
		`{when: "!response.json.more", outcome: no_effect, retry: true}`,
		`{when: response.status == 200, outcome: no_effect}`,
		`{when: response.status == 200, outcome: failed}`,
		`{when: response.status == 200, not_found: true}`,
	} {
		t.Run(last, func(t *testing.T) {
			s := newListStory(t, last)
			s.timeOut()
			s.wait(storyWindow)
			wantInconclusive(t, s.query(s.list(keyless, "paid")), "item 2 of the list alone matches reconcile.rules[0]", false)
			if e := s.query(s.list(keyless, keyless)); e.State != wire.StateSettled {
				t.Errorf("without the payment, the effect is %s, want settled", e.State)
			}
		})
	}
}

// The missing history may have sent the step again with the same key.
func TestRecordFromBeforeAGapHidesNoLostAttempt(t *testing.T) {
	restored := func() *story {
		s := newListStory(t, `{when: "!response.json.items.exists(c, c.key == idempotency_key)", not_found: true}`)
		s.timeOut()
		s.restoreWithGap()
		return s
	}
	s := restored()
	wantInconclusive(t, s.query(s.list("declined")), "the query was early", true)
	wantInconclusive(t, s.query(s.list()), "the query was early", true)
	s.wait(storyWindow)
	if e := s.query(s.list("declined")); e.Settled == nil || e.Settled.Outcome != events.OutcomeNoEffect {
		t.Errorf("settled = %+v, want the decline after the window", e.Settled)
	}
	s = restored()
	if e := s.query(withNextPage(s.list("busy")), s.list("paid")); e.Settled == nil || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Errorf("settled = %+v, want the payment on the second page", e.Settled)
	}
}
