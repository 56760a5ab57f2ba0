package effecttest

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A hostedService describes the service of a shipped contract.
type hostedService struct {
	operation       events.OperationName
	url, secret     string
	unit            events.Unit
	payload         string // has a %d, which distinguishes the requests
	created, listed string // the responses to a send and to a query
	mismatch        int    // the status for a known key with another body
	isQueried       bool   // the contract has automatic queries for a lost request
}

var hostedServices = []hostedService{
	{"stripe-payment", "https://api.stripe.com", "STRIPE", "usd_cents", `{"customer":"cus_%d","payment_method":"pm_card_visa","amount":500}`,
		`{"id":"pi_%d","status":"succeeded","amount_received":500}`, `{"object":"list","has_more":false,"data":[]}`, http.StatusBadRequest, true},
	{"resend-email", "https://api.resend.com", "RESEND", "emails", `{"to":"erin%d@example.com","subject":"Hello","text":"There"}`,
		`{"id":"email-%d"}`, `{}`, http.StatusConflict, false},
}

// A keyedService enforces idempotency keys: for 24 hours, it replays its first response, and refuses another body.
// Its queries find nothing, so that only a resubmission can settle an effect.
type keyedService struct {
	hostedService
	mu        sync.Mutex
	now       time.Duration
	keys      map[string]keyedRequest
	performed map[string]int // by body
	// The next requests are lost before they are performed, or afterward.
	losesRequests, losesResponses bool
}

type keyedRequest struct {
	body, response string
	at             time.Duration
}

func (s *keyedService) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *keyedService) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if r.Method == http.MethodGet {
		fmt.Fprint(w, s.listed)
		return
	}
	key, body := r.Header.Get("Idempotency-Key"), testnode.PeekBody(r)
	first, isKnown := s.keys[key]
	if !s.losesRequests && (!isKnown || key == "" || s.now-first.at >= 24*time.Hour) {
		first = keyedRequest{body, fmt.Sprintf(s.created, len(s.performed)), s.now}
		s.keys[key] = first
		s.performed[body]++
	}
	switch {
	case s.losesRequests, s.losesResponses:
		testnode.DropConnection(w, r)
	case first.body != body:
		w.WriteHeader(s.mismatch)
	default:
		fmt.Fprint(w, first.response)
	}
}

// A keyedLedger is a node with a shipped contract, of which only the address is changed.
type keyedLedger struct {
	*testnode.Fixture
	service  *keyedService
	receiver *notifyReceiver
	skip     func(time.Duration)
	steps    int
}

func startKeyedLedger(t *testing.T, h hostedService) *keyedLedger {
	s := &keyedService{hostedService: h, keys: map[string]keyedRequest{}, performed: map[string]int{}}
	l := &keyedLedger{Fixture: testnode.New(t, testnode.NewService(t)), service: s, receiver: newNotifyReceiver(t)}
	contract, err := os.ReadFile("../../../cmd/effectd/contracts/" + string(h.operation) + ".yaml")
	testnode.Must(t, err)
	l.WriteFile("operations/shipped.yaml", strings.ReplaceAll(string(contract), h.url, testkit.StartService(t, s.serve).URL))
	l.WriteFile("secrets/"+h.secret+"_KEY", "test-key-of-the-stand-in")
	l.WriteFile("secrets/"+h.secret+"_WEBHOOK_SECRET", "whsec_dGVzdC1zZWNyZXQtb2YtdGhlLXN0YW5kLWlu")
	l.WriteFile("effectd.yaml", "notify: {url: \""+l.receiver.URL+"\"}\n")
	skip := l.UseSkippingClock()
	l.skip = func(d time.Duration) { s.change(func() { s.now += d }); skip(d) }
	l.Start()
	task := testnode.NewTaskOpenRequest("shop", 1)
	task.Budgets[h.unit], task.ExpiresAt, task.ExpiresInMS = 1_000_000, "", (100 * time.Hour).Milliseconds()
	testnode.MustOpenTask(t, l.UserClient("operator"), task)
	return l
}

// lose submits an effect whose request or response is lost.
func (l *keyedLedger) lose(isPerformed bool) wire.Effect {
	l.Helper()
	s := l.service
	s.change(func() { s.losesRequests, s.losesResponses = !isPerformed, isPerformed })
	defer s.change(func() { s.losesRequests, s.losesResponses = false, false })
	l.steps++
	e, err := l.TrySubmit(wire.PrepareRequest{TaskID: "shop", Operation: s.operation, Payload: events.Raw(fmt.Sprintf(s.payload, l.steps)),
		SealedContext: testnode.NewSealedContext("run", fmt.Sprint(l.steps))}, "terminal")
	if e.State != wire.StateUnknown {
		l.Fatalf("effect = %s, error = %v, want an unknown one", testnode.FormatEffect(e), err)
	}
	return e
}

// run runs a command line without a terminal.
func (l *keyedLedger) run(line string, wantCode int) string {
	l.Helper()
	out, code := l.RunEffectd(strings.Fields(strings.ReplaceAll(line, "DIR", l.Dir))[1:]...)
	if code != wantCode {
		l.Fatalf("%s: exit code = %d, want %d\n%s", line, code, wantCode, out)
	}
	return out
}

// awaitQueries lets the automatic queries run, because an effect has one attempt at a time. It takes about
// two hours of ledger time.
func (l *keyedLedger) awaitQueries(all ...wire.Effect) {
	for made := range aggregate.MaxAutoAttempts {
		l.skip(31 * time.Minute)
		for _, e := range all {
			testnode.Eventually(l, "the automatic query has ended", func() bool {
				attempts := l.GetEffect(e.EffectID).Attempts
				return !l.service.isQueried || len(attempts) > made && attempts[len(attempts)-1].Result != ""
			})
		}
	}
}

func (l *keyedLedger) wantPerformedOnce(all ...wire.Effect) {
	l.Helper()
	for _, e := range all {
		testnode.WantSettled(l, l.GetEffect(e.EffectID), events.OutcomeSucceeded)
	}
	l.service.change(func() {
		if got := l.service.performed; len(got) != len(all) || slices.Max(slices.Collect(maps.Values(got))) != 1 {
			l.Errorf("performed = %v, want %d requests, once each", got, len(all))
		}
	})
}

func TestScheduledResubmissionSettlesLostRequests(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/guides/outcomes.md")
	testnode.Must(t, err)
	fromGuide := func(pattern string) string {
		found := regexp.MustCompile(pattern).FindSubmatch(guide)
		if found == nil {
			t.Fatalf("the guide has no match for %s", pattern)
		}
		return string(found[1])
	}
	addUser, job, permit := fromGuide("`(effectd user add [^`]*)`"), fromGuide(`(?m)^0 \* \* \* \* (.*)$`), fromGuide("(?s)```cedar\n(.*?)```")
	for _, h := range hostedServices {
		t.Run(string(h.operation), func(t *testing.T) {
			t.Parallel()
			l, job := startKeyedLedger(t, h), strings.ReplaceAll(job, "stripe-payment", string(h.operation))
			l.Stop() // the command would send SIGHUP to the node's process, which is the test
			l.run(addUser+" --data DIR", 0)
			l.Start()
			l.run(job, 0) // there is nothing to do

			lost := []wire.Effect{l.lose(false), l.lose(true), l.lose(false)}
			l.awaitQueries(lost...)
			l.run(job, 0)
			l.wantPerformedOnce(lost...)

			l.WriteFile("policy.cedar", permit+`permit (principal, action, resource) unless { principal == Principal::"main/timer" };`)
			l.Reload()
			forgotten := l.lose(false)
			l.awaitQueries(forgotten)
			l.skip(24 * time.Hour)
			lost = append(lost, l.lose(false))
			l.awaitQueries(lost[3])
			if out := l.run(job, 3); !regexp.MustCompile(string(forgotten.EffectID) + ".*idempotency_window_expired").MatchString(out) {
				t.Errorf("output = %q, want a refusal for the effect whose key has expired", out)
			}
			l.wantPerformedOnce(lost...)
		})
	}
}

func TestDeadlineIsAnnouncedWhileResubmissionWorks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, h := range hostedServices {
		t.Run(string(h.operation), func(t *testing.T) {
			t.Parallel()
			l := startKeyedLedger(t, h)
			lost := []wire.Effect{l.lose(false), l.lose(true)}
			l.awaitQueries(lost...)
			l.skip(9 * time.Hour)
			deadline := lost[0].IdempotencyUntil.Add(-90 * time.Second)
			before := "before " + deadline.Time().UTC().Format(time.RFC3339)
			command := "effectd reconcile --all --operation " + string(h.operation) + " --method resubmit_same_key"

			var attention wire.Attention
			out, _ := l.RunEffectd("attention", "--json", "--data", l.Dir)
			testnode.Must(t, json.Unmarshal([]byte(out), &attention))
			if len(attention.Items) != 1 || !strings.Contains(attention.Items[0].Message, before+": "+command) {
				t.Fatalf("items = %+v, want one with %q %s", attention.Items, command, before)
			}
			ends := l.Status().Ends
			if !slices.ContainsFunc(ends, func(e wire.End) bool { return e.Kind == "resubmission" && e.At == deadline }) {
				t.Errorf("ends = %+v, want a resubmission at %s", ends, deadline)
			}
			if got := l.CountFindings("resubmission_ends"); got != 0 {
				t.Errorf("%d warnings in the first half, want none", got)
			}

			const title = "The time for a resubmission ends soon"
			l.skip(time.Hour)
			testnode.Eventually(t, "the deadline is notified", func() bool { return l.receiver.count("attention", before) > 0 })
			if out, _ := l.RunEffectd("doctor", "--data", l.Dir); !strings.Contains(out, before) || !strings.Contains(out, "resubmit_same_key") {
				t.Errorf("doctor printed %q, want the remedy %s", out, before)
			}
			lost = append(lost, l.lose(false))
			l.awaitQueries(lost[2])
			l.Restart()
			// The budget's warning shows that the restarted node has polled its conditions.
			_, err := l.UserClient("operator").TaskAmend(t.Context(), wire.TaskAmendRequest{TaskID: "shop",
				Budgets: events.Amounts{aggregate.UnitEffects: int64(len(lost))}})
			testnode.Must(t, err)
			testnode.Eventually(t, "the budget is notified", func() bool { return l.receiver.count("budget", "nearly spent") > 0 })

			l.skip(deadline.Sub(l.Status().Time) - time.Minute)
			l.run(command+" --data DIR", 0)
			l.wantPerformedOnce(lost...)
			if notified, warnings := l.receiver.count("attention", title), l.CountFindings("resubmission_ends"); notified != 1 || warnings != 0 {
				t.Errorf("%d notifications and %d warnings, want one notification and no warning", notified, warnings)
			}
		})
	}
}
