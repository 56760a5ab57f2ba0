package reconciler

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// An awaited value tells what a rule waits for before it ends an attempt.
type awaited string

const (
	atOnce      awaited = "nothing"
	forWindow   awaited = "the window, if there is one"
	needsWindow awaited = "a positive window"
	never       awaited = "ever"
	notLoaded   awaited = "another file"
)

// An evidenceKind is one way in which a response reaches a rule.
type evidenceKind struct {
	name string
	// place returns the settings that have the rule. `reconcile` is more members for that section.
	place func(rule, reconcile string) string
	// deliver makes the response arrive, after a delay from the moment at which the attempt became open to it.
	deliver func(s *story, delay time.Duration, r operation.Response)
}

const (
	enforcedKey = "idempotency: {scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}\n"
	queryByKey  = `query: {url: "http://127.0.0.1:8099/payments/${idempotency_key}", next: "response.links.?next"}`
)

func inQuery(rule, reconcile string) string {
	return "outcomes: [{when: response.status == 202, outcome: succeeded, means: accepted, provider_ref: response.json.id}]\n" +
		"reconcile: {" + queryByKey + reconcile + ", rules: [" + rule + ", {when: response.status == 200, not_found: true}]}\n"
}

func acceptJob(s *story) { s.answerSend(respond(202, `{"id": "p1"}`)) }

var evidenceKinds = []evidenceKind{
	{"send", func(rule, reconcile string) string {
		return "outcomes: [" + rule + "]\n" + "reconcile: {" + queryByKey + reconcile + ", rules: [{when: 'true', not_found: true}]}\n"
	}, func(s *story, _ time.Duration, r operation.Response) { s.answerSend(r) }},
	{"late response to the send", func(rule, reconcile string) string {
		return "outcomes: [" + rule + "]\n" + "reconcile: {" + queryByKey + reconcile + ", rules: [{when: 'true', not_found: true}]}\n"
	}, func(s *story, delay time.Duration, r operation.Response) {
		s.loseNode()
		s.wait(delay)
		s.answerSend(r)
	}},
	{"query", inQuery, func(s *story, delay time.Duration, r operation.Response) {
		s.timeOut()
		s.wait(delay)
		s.query(r)
	}},
	{"second page", inQuery, func(s *story, delay time.Duration, r operation.Response) {
		s.timeOut()
		s.wait(delay)
		s.query(operation.Response{Status: 200, Body: []byte(`{}`), Headers: map[string]string{"link": `</more>; rel="next"`}}, r)
	}},
	{"late query", inQuery, func(s *story, delay time.Duration, r operation.Response) {
		s.timeOut()
		s.wait(delay)
		end := s.start(events.MethodQuery, r)
		s.loseNode()
		s.must(end)
	}},
	{"poll", func(rule, reconcile string) string { return inQuery(rule, reconcile+", auto_for: 1h") },
		func(s *story, delay time.Duration, r operation.Response) {
			acceptJob(s)
			s.wait(delay)
			s.pages = []operation.Response{r}
			s.lead(10 * time.Second) // the first poll is logged, and the others only with a result
			if n := len(s.latest().Attempts); n != 1 {
				s.t.Errorf("%d polls were logged, want 1", n)
			}
		}},
	{"late query about a job", inQuery, func(s *story, delay time.Duration, r operation.Response) {
		acceptJob(s)
		s.wait(delay)
		end := s.start(events.MethodQuery, r)
		s.loseNode()
		s.must(end)
	}},
	{"resubmission", func(rule, reconcile string) string {
		return enforcedKey + "reconcile: {resubmit_same_key: true, resubmit_rules: [" + rule + "], " + queryByKey + reconcile + ", rules: [{when: 'true', not_found: true}]}\n"
	}, func(s *story, delay time.Duration, r operation.Response) {
		s.timeOut()
		s.wait(delay)
		s.must(s.start(events.MethodResubmitSameKey, r))
	}},
	{"webhook", func(rule, reconcile string) string {
		rule = strings.NewReplacer("response.status", "request.json.status", "response.", "request.", "outcome: failed", "outcome: failed, final: true").Replace(rule)
		return "secrets: [HOOK]\nwebhook: {verify: {scheme: stripe, secret: HOOK}, key: request.json.key, rules: [" + rule + "]}\n" +
			"reconcile: {" + queryByKey + reconcile + ", rules: [{when: 'true', not_found: true}]}\n"
	}, func(s *story, delay time.Duration, r operation.Response) {
		s.timeOut()
		s.wait(delay)
		body := strings.Replace(string(r.Body), "{", fmt.Sprintf(`{"status": %d, `, r.Status), 1)
		v, _ := s.contract.ClassifyWebhook(operation.NewWebhookRequest(nil, []byte(body)), operation.Input{})
		s.must(aggregate.ReportWebhook{EffectID: s.first, Result: resultOf(v, operation.Response{})})
	}},
}

// Every kind of rule meets every kind of evidence (invariant A38 of the rules). A result that does not wait is
// the service's own statement about the request.
func TestEachRuleWaitsForItsProof(t *testing.T) {
	const (
		on404, on200    = "when: response.status == 404", "when: response.status == 200 && response.json.id == 'p1'"
		ref, free       = ", provider_ref: response.json.id", `, cost: {usd_cents: "0"}`
		onEmpty, ownRef = "when: has(response.json.data) && size(response.json.data) == 0", `, provider_ref: "'p1'"`
		conclusive      = ", not_found_is_conclusive: true"
	)
	const no, now, win, pos = notLoaded, atOnce, forWindow, needsWindow
	for _, c := range []struct {
		rule, reconcile string
		// In the order of evidenceKinds: send, late response, query, second page, late query, poll, late query
		// about a job, resubmission, webhook.
		want [9]awaited
	}{
		{on404 + ", not_found: true", "", [9]awaited{no, no, never, never, never, never, never, no, no}},
		{on404 + ", not_found: true", conclusive, [9]awaited{no, no, pos, never, never, never, never, no, no}},
		{on200 + ", not_found: true", conclusive, [9]awaited{no, no, pos, pos, never, never, never, no, no}},
		{on404 + ", not_found: true, retry: true", conclusive, [9]awaited{no, no, no, no, no, no, no, no, no}},
		{on404 + ", inconclusive: true", "", [9]awaited{never, never, no, no, no, no, no, never, no}},

		{on404 + ", outcome: no_effect", "", [9]awaited{now, now, pos, never, never, pos, pos, now, no}},
		{on200 + ", outcome: no_effect", "", [9]awaited{now, now, pos, pos, never, win, win, now, no}},
		{on404 + ", outcome: no_effect" + ref, "", [9]awaited{now, now, pos, never, never, pos, pos, now, no}},
		{on200 + ", outcome: no_effect" + ref, "", [9]awaited{now, now, now, now, now, now, now, now, no}},
		{onEmpty + ", outcome: no_effect" + ref, "", [9]awaited{now, now, pos, pos, never, pos, pos, now, no}},
		{on200 + ", outcome: no_effect" + ownRef, "", [9]awaited{now, now, pos, pos, never, win, win, now, no}},

		{on404 + ", outcome: no_effect, retry: true", "", [9]awaited{now, now, pos, never, never, never, never, now, no}},
		{on200 + ", outcome: no_effect, retry: true", "", [9]awaited{now, now, pos, pos, never, never, never, now, no}},
		{on404 + ", outcome: no_effect, retry: true" + ref, "", [9]awaited{now, now, pos, never, never, never, never, now, no}},
		{onEmpty + ", outcome: no_effect, retry: true" + ref, "", [9]awaited{now, now, pos, pos, never, never, never, now, no}},
		{on200 + ", outcome: no_effect, retry: true" + ref, "", [9]awaited{now, now, pos, pos, never, now, now, now, no}},

		{on404 + ", outcome: failed" + free, "", [9]awaited{now, now, pos, never, never, pos, pos, now, now}},
		{on200 + ", outcome: failed" + free, "", [9]awaited{now, now, pos, pos, never, win, win, now, now}},
		{on200 + ", outcome: failed" + ownRef + free, "", [9]awaited{now, now, pos, pos, never, win, win, now, now}},
		{onEmpty + ", outcome: failed" + free, "", [9]awaited{now, now, pos, pos, never, pos, pos, now, now}},
		{onEmpty + ", outcome: failed" + ref + free, "", [9]awaited{now, now, pos, pos, never, pos, pos, now, now}},
		{on200 + ", outcome: failed" + ref + free, "", [9]awaited{now, now, now, now, now, now, now, now, now}},
		{on200 + ", outcome: partial", "", [9]awaited{now, now, now, now, now, now, now, now, now}},
		{on200 + ", outcome: succeeded" + ref, "", [9]awaited{now, now, now, now, now, now, now, now, now}},
	} {
		response := respond(200, `{"id": "p1", "data": []}`)
		if strings.Contains(c.rule, "404") {
			response.Status = 404
		}
		for i, kind := range evidenceKinds {
			t.Run(kind.name+", "+c.rule+c.reconcile, func(t *testing.T) {
				if got := observeWait(t, kind, "{"+c.rule+"}", c.reconcile, response); got != c.want[i] {
					t.Errorf("the rule waits for %s, want %s", got, c.want[i])
				}
			})
		}
	}
}

// observeWait tries a rule inside a window, after it, and without one.
func observeWait(t *testing.T, kind evidenceKind, rule, reconcile string, r operation.Response) awaited {
	if _, err := operation.Propose("pay.yaml", []byte(storyContract+kind.place(rule, reconcile))); err != nil {
		return notLoaded
	}
	ends := func(window string, delay time.Duration) (hasEnded bool) {
		tiertest.Bubble(t, func(t *testing.T) {
			s := newStory(t, kind.place(rule, reconcile+window))
			kind.deliver(s, delay, r)
			e := s.State().Effect(s.first)
			hasEnded = e.Settled != nil && !e.Accepted()
		})
		return hasEnded
	}
	const window = ", settling_window: 10m"
	switch got := [3]bool{ends(window, 9*time.Minute), ends(window, 11*time.Minute), ends("", 0)}; got {
	case [3]bool{true, true, true}:
		return atOnce
	case [3]bool{false, true, true}:
		return forWindow
	case [3]bool{false, true, false}:
		return needsWindow
	case [3]bool{}:
		return never
	default:
		return awaited(fmt.Sprint(got))
	}
}

// lead runs the automatic attempts for some time. It must be called in a bubble.
func (s *story) lead(d time.Duration) {
	ctx, stop := context.WithCancel(s.t.Context())
	s.startReconciler()
	go s.Run(ctx, time.Second)
	for range d / time.Second {
		s.wait(time.Second)
		time.Sleep(time.Second)
		synctest.Wait()
	}
	stop()
	synctest.Wait()
}
