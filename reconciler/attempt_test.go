package reconciler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const pagedContract = `name: asked
version: 1
input: {type: object}
resource: things
secrets: [TOKEN]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/things"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
reconcile:
  query: {url: "http://127.0.0.1:8099/things?key=${idempotency_key}&since=${int(sent_at)}", next: response.json.next, auth: {kind: basic, user: TOKEN}}
  rules:
    - {when: response.json.found, outcome: succeeded, result: response.json.echo}
    - {when: response.status == 200, not_found: true}
  not_found_is_conclusive: true
  settling_window: 1ms
`

// A paginated query is conclusive only if it finds the effect or reads every page (invariant R9).
func TestPagedQueryMustFindEffectOrReadAllPages(t *testing.T) {
	for name, tc := range map[string]struct {
		lastPage, asks int
		lastBody       string
		outcome        events.Outcome
	}{
		"found on a later page": {3, 3, `{"found":true,"next":"/more","echo":"minted"}`, events.OutcomeSucceeded},
		"absent from all pages": {20, 20, `{"found":false,"next":null}`, events.OutcomeNoEffect},
		"too many pages":        {21, 20, `{"found":false,"next":null}`, ""},
		"another origin":        {2, 2, `{"found":false,"next":"http://127.0.0.1:8098/things"}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixtureWithContract(t, pagedContract, "")
			b.elapsed.Add(int64(time.Hour))
			b.startAttempt(t, events.MethodQuery)
			since := fmt.Sprint("since=", b.ledger.State().Effect(b.effect).Claim.At.Time().Unix())
			b.respond = func(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
				if b.queries == 1 && !strings.HasSuffix(call.URL, since) || call.Secrets["TOKEN"] != "very-secret" {
					t.Errorf("page %d: %+v", b.queries, call)
				}
				body := fmt.Sprintf(`{"found":false,"next":"/things?page=%d"}`, b.queries+1)
				if b.queries == tc.lastPage {
					body = tc.lastBody
				}
				return operation.Response{Status: 200, Body: []byte(body), Tokens: []string{"minted"}}, nil
			}
			v := b.runAttempt(t)
			if v.Outcome != tc.outcome || b.queries != tc.asks {
				t.Fatalf("%s %q after %d pages: %+v", v.State, v.Outcome, b.queries, v.Attempts[0].Evidence)
			}
			if tc.outcome == events.OutcomeSucceeded {
				if got := b.ledger.State().Effect(b.effect).Settled.Evidence.Result; string(got) != `"[secret]"` {
					t.Errorf("result %s", got)
				}
			}
		})
	}
}

func (f *fixture) startAttempt(t *testing.T, method events.Method) {
	t.Helper()
	start := f.world.Start(rehearsal.Operator, f.effect, method)
	start.CredentialSHA256 = f.Credential(f.effect)
	o, err := f.ledger.Do(t.Context(), rehearsal.Operator.Actor(), start)
	if err != nil || o.Refusal != nil {
		t.Fatal(err, o.Refusal)
	}
	f.attempt = o.AttemptID
}

// While a secret is being rotated, queries and resubmissions use the value that the effect was
// originally sent with (invariant R4).
func TestAttemptUsesOriginalSecretDuringRotation(t *testing.T) {
	rotated := operation.Held{"TOKEN": "newer-secret", "TOKEN.previous": "very-secret"}
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		b := newFixture(t, "")
		b.cfg.Secret = rotated.Value
		b.startAttempt(t, method)
		b.respond = func(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
			if method == events.MethodQuery && !slices.Contains(call.Header, [2]string{"Authorization", "Bearer very-secret"}) {
				t.Errorf("header %v", call.Header)
			}
			return operation.Response{Status: 200, Body: []byte(`{"id":"very-secret"}`)}, nil
		}
		if v := b.runAttempt(t); v.Outcome != events.OutcomeSucceeded {
			t.Errorf("%s: state = %s with %+v, want succeeded", method, v.State, v.Attempts[0].Evidence)
		}
	}
}

// The response to a resubmission is stored even if it is incomplete. If the resubmission cannot
// connect to the service, the effect is not settled.
func TestResubmissionKeepsResponse(t *testing.T) {
	for want, err := range map[string]error{
		`500 "[secret TOKEN]" false`: nil,
		`500 "[secret TOKEN]" true`:  errors.New("the connection ended"),
		"":                           aggregate.NotSent("connect: refused"),
	} {
		b, got := newFixture(t, events.MethodResubmitSameKey), ""
		b.cfg.KeepResponse = func(_ *aggregate.Effect, _ *operation.Contract, _ events.Outcome, _ int, scrub func() operation.Response, truncated bool) {
			r := scrub()
			got = fmt.Sprintf("%d %s %t", r.Status, r.Body, truncated)
		}
		b.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
			if want == "" {
				return operation.Response{}, err
			}
			return operation.Response{Status: 500, Body: []byte(`"very-secret"`)}, err
		}
		if v := b.runAttempt(t); v.State != wire.StateUnknown || got != want {
			t.Errorf("%s; kept %q, want %q", v.State, got, want)
		}
	}
}

// If the contract sets `auto_for`, an accepted job is polled by its `provider_ref` until the job
// completes (invariant R5).
func TestAcceptedJobIsPolled(t *testing.T) {
	const job = `name: asked
version: 1
input: {type: object}
resource: things
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/jobs"}
outcomes:
  - {when: response.status == 202, outcome: succeeded, means: accepted, provider_ref: response.json.id}
reconcile:
  query: {url: "http://127.0.0.1:8099/jobs?key=${idempotency_key}&job=${provider_ref}"}
  rules:
    - {when: response.status == 202, outcome: succeeded, means: accepted, provider_ref: response.json.id}
    - {when: response.status == 200, outcome: succeeded, means: completed}
  auto: true
  auto_for: 168h
`
	tiertest.Bubble(t, func(t *testing.T) {
		b := newFixtureWithContract(t, job, "")
		var urls []string
		b.respond = func(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
			urls = append(urls, call.URL)
			if len(urls) < 4 {
				return operation.Response{Status: 202, Body: []byte(`{"id":"j7"}`)}, nil
			}
			return operation.Response{Status: 200}, nil
		}
		go b.Run(t.Context(), time.Second)
		for range 100 {
			b.elapsed.Add(int64(time.Minute))
			time.Sleep(time.Second)
			synctest.Wait()
		}
		if e := b.ledger.State().Effect(b.effect); e.Completion == nil || len(urls) != 4 || !strings.HasSuffix(urls[3], "job=j7") {
			t.Errorf("%s after %q", e.State, urls)
		}
	})
}

// If a payload refers to other effects, queries and resubmissions use the values that the binding
// recorded for those references.
func TestAttemptUsesReferencesFromBinding(t *testing.T) {
	c := rehearsal.Contract(strings.NewReplacer(
		"input: {type: object}", "input: {type: object, properties: {charge: {type: string, format: effect-ref}}}\nexposes: [charge]",
		"8099/things", "8099/${references.charge.provider_ref}").Replace(queryContract))
	r := New(Config{Payload: func(context.Context, *aggregate.Effect) (operation.Payload, error) {
		return operation.ParsePayload([]byte(`{"charge":"E"}`))
	}}, nil, nil)
	binding := events.Binding{IdempotencyKey: "k", References: events.References{"charge": {EffectID: "E", ProviderRef: "ch_7"}}}
	q := &runningAttempt{effect: &aggregate.Effect{Prepared: &events.Prepared{Binding: binding}}, contract: c, secrets: operation.Held{"TOKEN": "t"}}
	if err := r.loadInput(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	for _, render := range []func(operation.Input) (operation.Call, error){c.HTTPQuery, c.HTTPSend} {
		if call, err := render(q.input); err != nil || !strings.HasPrefix(call.URL, "http://127.0.0.1:8099/ch_7") {
			t.Errorf("%s, %v", call.URL, err)
		}
	}
}
