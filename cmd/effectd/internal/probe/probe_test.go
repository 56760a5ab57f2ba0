package probe

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const contractText = `
name: pay
version: 1
input: {type: object, required: [amount], additionalProperties: false, properties: {amount: {type: integer}, note: {type: string}}}
resource: account
adapter:
  kind: http
  method: POST
  url: https://pay.example/charges
  headers: {Authorization: "Bearer ${secret.KEY}"}
  body: '{"amount": payload.amount}'
secrets: [KEY]
precondition: {header: If-Match, from: precondition.etag}
idempotency: {scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
  - {when: response.status == 402, outcome: failed}
  - {when: "response.status in [400, 412]", outcome: no_effect}
reconcile:
  query: {url: "https://pay.example/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: true
  settling_window: 5s
  resubmit_same_key: true
`

// A fakeService is a fake payment API. By default, it honors every guarantee that contractText
// declares. Tests set its fields to make it violate specific guarantees.
type fakeService struct {
	ignoresKeys         bool
	recordsKeyLate      bool // if true, concurrent requests with the same key are all executed
	replaysMismatch     bool
	ignoresPrecondition bool
	ignoresFilter       bool
	constantID          bool
	staleStatus         int64 // if nonzero, returned instead of 412
	repeatStatus        int64 // if nonzero, the status returned when an idempotency key is reused
	refusesAmount       string
	lag                 time.Duration // delay before a charge appears in query results
	// If nonzero, every response has this status. A value of -1 drops all responses.
	everything int64

	mu      sync.Mutex
	charges map[string]charge
	count   int
	sends   int
}

type charge struct {
	id, body string
	at       time.Time
}

func (s *fakeService) do(_ context.Context, call operation.Call) (operation.Response, error) {
	header := map[string]string{}
	for _, h := range call.Header {
		header[h[0]] = h[1]
	}
	status, id := s.respond(call, header)
	if status < 0 {
		return operation.Response{}, errors.New("connection reset")
	}
	return operation.Response{Status: status, Body: fmt.Appendf(nil, `{"id": %q, "echo": %q}`, id, header["Authorization"])}, nil
}

func (s *fakeService) respond(call operation.Call, header map[string]string) (status int64, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call.Method == "POST" {
		s.sends++
	}
	if s.everything != 0 {
		return s.everything, ""
	}
	if _, key, isQuery := strings.Cut(call.URL, "?key="); isQuery {
		if s.ignoresFilter {
			return 200, "ch_1"
		}
		if c, ok := s.charges[key]; ok && time.Since(c.at) >= s.lag {
			return 200, c.id
		}
		return 404, ""
	}

	key, body := header["Idempotency-Key"], string(call.Body)
	known, isKnown := s.charges[key]
	switch etag := header["If-Match"]; {
	case etag != "" && etag != `"7"` && !s.ignoresPrecondition && s.staleStatus != 0:
		return s.staleStatus, ""
	case etag != "" && etag != `"7"` && !s.ignoresPrecondition:
		return 412, ""
	case s.refusesAmount != "" && strings.Contains(body, s.refusesAmount):
		return 400, ""
	case !isKnown || s.ignoresKeys:
	case s.repeatStatus != 0:
		return s.repeatStatus, ""
	case known.body != body && !s.replaysMismatch:
		return 400, ""
	default:
		return 200, known.id
	}
	if s.recordsKeyLate {
		s.mu.Unlock()
		time.Sleep(time.Second)
		s.mu.Lock()
	}
	s.count++
	if s.constantID {
		s.count = 1
	}
	s.charges[key] = charge{fmt.Sprint("ch_", s.count), body, time.Now()}
	return 200, s.charges[key].id
}

func newTestOptions(t *testing.T, text, precondition, other string) Options {
	t.Helper()
	c, err := operation.Propose("pay.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	input := func(payload string) operation.Input {
		in, err := NewInput(c, events.Raw(payload), nil)
		if err != nil {
			t.Fatal(err)
		}
		in.Secret = operation.Held{"KEY": "top-secret"}.Value
		return in
	}
	o := Options{Contract: c, Input: input(`{"amount":5}`), Wait: 10 * time.Second}
	if precondition != "" {
		o.Input.Precondition = events.Raw(precondition)
	}
	if other != "" {
		o.Other = new(input(other))
	}
	return o
}

func TestVerdictsMatchServiceBehavior(t *testing.T) {
	t.Parallel()
	const current = `{"etag":"\"7\""}`
	const notFound, retried = "not_found: true", "outcome: no_effect, retry: true"
	// want has one letter for each guarantee, in the order of the checks: "h" if it holds, "N" if
	// it is violated, and "?" if the test is inconclusive.
	for _, c := range []struct {
		name         string
		service      *fakeService
		edit         []string
		precondition string
		noOther      bool
		want         string
	}{
		{name: "faithful", service: &fakeService{}, want: "hhhhhh?"},
		{name: "faithful, with the current precondition", service: &fakeService{}, precondition: current, want: "hhhhhh?"},
		{name: "no other payload", service: &fakeService{}, noOther: true, want: "hhhhh??"},
		{name: "ignores keys", service: &fakeService{ignoresKeys: true}, want: "hhhNNN?"},
		{name: "races", service: &fakeService{recordsKeyLate: true}, want: "hhhhNh?"},
		{name: "replays instead of rejecting", service: &fakeService{replaysMismatch: true}, want: "hhhhhN?"},
		{name: "replays as declared", service: &fakeService{replaysMismatch: true}, edit: []string{"rejected", "replayed"}, want: "hhhhhh?"},
		{name: "rejects instead of replaying", service: &fakeService{}, edit: []string{"rejected", "replayed"}, want: "hhhhhN?"},
		{name: "refuses the other payload under any key", service: &fakeService{ignoresKeys: true, refusesAmount: "6"}, want: "hhhNN??"},
		{name: "one reference for everything", service: &fakeService{ignoresKeys: true, constantID: true}, edit: []string{"rejected", "replayed"}, want: "hhh????"},
		{name: "no provider_ref", service: &fakeService{ignoresKeys: true}, edit: []string{", provider_ref: response.json.id", ""}, want: "hhh??N?"},
		{name: "refuses repeats", service: &fakeService{repeatStatus: 409}, want: "hhhhhh?"},
		{name: "repeat looks like a failure", service: &fakeService{repeatStatus: 402}, want: "hhhNhh?"},
		{name: "limits repeats", service: &fakeService{repeatStatus: 429}, want: "hhh????"},
		{name: "cancels repeats", service: &fakeService{repeatStatus: 499}, want: "hhh????"},
		{name: "ignores the precondition", service: &fakeService{ignoresPrecondition: true}, want: "Nhhhhh?"},
		{name: "ignores the current precondition", service: &fakeService{ignoresPrecondition: true}, precondition: current, want: "Nhhhhh?"},
		{name: "refusal without a reason", service: &fakeService{staleStatus: 400}, want: "?hhhhh?"},
		{name: "refusal with a control", service: &fakeService{staleStatus: 400}, precondition: current, want: "hhhhhh?"},
		{name: "the given precondition is stale too", service: &fakeService{}, precondition: `{"etag":"\"3\""}`, want: "???????"},
		{name: "required precondition is not given", service: &fakeService{}, edit: []string{"precondition.etag", "precondition.etag, required: true"}, want: "h??????"},
		{name: "ignores the filter", service: &fakeService{ignoresFilter: true}, want: "hhNhhh?"},
		{name: "lags within the window", service: &fakeService{lag: 3 * time.Second}, want: "hhhhhh?"},
		{name: "lags beyond the window", service: &fakeService{lag: 9 * time.Second}, want: "hN?hhh?"},
		{name: "an absence within the window", service: &fakeService{lag: 3 * time.Second}, edit: []string{notFound, retried}, want: "hhhhhh?"},
		{name: "an absence beyond the window", service: &fakeService{lag: 9 * time.Second}, edit: []string{notFound, retried}, want: "hN?hhh?"},
		{name: "an absence that never counts", service: &fakeService{lag: time.Hour}, edit: []string{notFound, retried, "5s", "0s"}, want: "h??hhh?"},
		{name: "lags as allowed", service: &fakeService{lag: time.Hour}, edit: []string{"conclusive: true", "conclusive: false"}, want: "h??hhh?"},
		{name: "window is longer than the wait", service: &fakeService{lag: time.Minute}, edit: []string{"5s", "1h"}, want: "h??hhh?"},
		{name: "refuses everything", service: &fakeService{everything: 400}, want: "???????"},
		{name: "wrong credentials", service: &fakeService{everything: 401}, want: "???????"},
		{name: "wrong URL", service: &fakeService{everything: 404}, want: "???????"},
		{name: "fails", service: &fakeService{everything: 500}, want: "???????"},
		{name: "loses responses", service: &fakeService{everything: -1}, want: "???????"},
	} {
		t.Run(c.name, func(t *testing.T) {
			other := `{"amount":6}`
			if c.noOther {
				other = ""
			}
			o := newTestOptions(t, strings.NewReplacer(c.edit...).Replace(contractText), c.precondition, other)
			c.service.charges, o.Do = map[string]charge{}, c.service.do
			tiertest.Bubble(t, func(t *testing.T) {
				report, err := Run(t.Context(), o)
				if err != nil {
					t.Fatal(err)
				}
				got, details := "", ""
				for _, r := range report.Promises {
					got += map[Verdict]string{Holds: "h", DoesNotHold: "N", CannotBeTold: "?"}[r.Verdict]
					details += "\n" + r.Promise + ": " + r.Detail
				}
				if got != c.want || report.IsBroken() != strings.Contains(c.want, "N") {
					t.Errorf("verdicts %s, want %s%s", got, c.want, details)
				}
				// Scripts grep each line for the verdict, so the detail text must not contain a
				// verdict word.
				if strings.Contains(details, "top-secret") || strings.Contains(details, "hold") || strings.Contains(details, string(CannotBeTold)) {
					t.Errorf("a detail contains the secret or a verdict:%s", details)
				}
				if report.Sends != c.service.sends || report.Sends > MaxSends {
					t.Errorf("%d sends are reported, %d were made, and at most %d are announced", report.Sends, c.service.sends, MaxSends)
				}
			})
		})
	}
}

func TestSendsNothingWithoutRunnableChecks(t *testing.T) {
	t.Parallel()
	start, end := strings.Index(contractText, "precondition:"), strings.Index(contractText, "outcomes:")
	bare := contractText[:start] + `idempotency: {format: "${uuid}"}` + "\n" + contractText[end:strings.Index(contractText, "reconcile:")]
	for name, c := range map[string]struct {
		options Options
		err     string
	}{
		"no promises":          {newTestOptions(t, bare, "", ""), ""},
		"equal requests":       {newTestOptions(t, contractText, "", `{"amount":5,"note":"not sent"}`), "--other-payload"},
		"invalid precondition": {newTestOptions(t, contractText, `{"other":1}`, ""), "--precondition"},
	} {
		s := &fakeService{everything: 200}
		c.options.Do = s.do
		report, err := Run(t.Context(), c.options)
		if (err != nil) != (c.err != "") || !strings.Contains(fmt.Sprint(err), c.err) || s.sends > 0 || len(report.Promises) > 0 {
			t.Errorf("%s: %d sends, %+v, error %v", name, s.sends, report, err)
		}
	}
}

func TestAlterJSONValues(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{
		`{"etag":"W/\"a70\""}`:                   `{"etag":"W/\"a60\""}`,
		`{"at":"Sat, 26 Dec 2026 06:00:00 GMT"}`: `{"at":"Sat, 26 Dec 2026 05:00:00 GMT"}`,
		`{"v1":[7,0,"abc"],"x":{"on":true}}`:     `{"v1":[6,1,"ab1"],"x":{"on":true}}`,
	} {
		if got := alterJSONValues(events.Raw(given)); string(got) != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}

func TestRenderMasksSecretsAndControlCharacters(t *testing.T) {
	t.Parallel()
	o := newTestOptions(t, strings.Replace(contractText, `'{"amount": payload.amount}'`, `secret.KEY + "\u001b[2J"`+"\n  encoding: raw", 1), "", "")
	r, err := Render(o.Contract, WithNewKey(o.Input))
	if err != nil {
		t.Fatal(err)
	}
	if r.Headers["Authorization"] != "Bearer [secret KEY]" || r.Encoding != "base64" || r.Body != "W3NlY3JldCBLRVldG1sySg==" {
		t.Errorf("%+v", r)
	}
}
