package reconciler

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

const queryContract = `name: asked
version: 1
input: {type: object}
resource: things
secrets: [TOKEN]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/things"}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:8099/things?key=${idempotency_key}", headers: {Authorization: "Bearer ${secret.TOKEN}"}}
  rules:
    - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: true
  settling_window: 1h
  resubmit_same_key: true
  auto: true
`

// fixture wraps a reconciler whose ledger has one `unknown` effect with a running attempt. The
// fixture also acts as a fake service and a fake anchor.
type fixture struct {
	*Reconciler
	world   *rehearsal.World
	log     *eventlog.Memory
	ledger  *ledger.Ledger
	effect  events.EffectID
	attempt events.AttemptID
	now     time.Time
	respond func(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error)
	queries int
	sends   int
	marked  uint64 // the last sequence number written to the anchor
	anchor  error
	secret  string
	start   events.Instant // initial ledger time
	elapsed atomic.Int64   // time elapsed since `start`
}

func (f *fixture) readClock() ledger.Reading {
	passed := time.Duration(f.elapsed.Load())
	return ledger.Reading{Wall: f.start.Add(passed), Mono: passed}
}

// Ask fakes a query to the service.
func (f *fixture) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	f.queries++
	return f.respond(ctx, call, deadline)
}

// Again fakes a resubmission to the service.
func (f *fixture) Again(ctx context.Context, e *aggregate.Effect, _ operation.Payload, c *operation.Contract, secret func(string) (string, bool), deadline time.Time) (operation.Response, error) {
	f.sends++
	if v, _ := secret("TOKEN"); v != "very-secret" || f.marked < f.ledger.State().Seq() {
		return operation.Response{}, errors.New("wrong secret, or the anchor was not marked")
	}
	return f.respond(ctx, operation.Call{Method: "AGAIN"}, deadline)
}

// Mark fakes a write to the anchor.
func (f *fixture) Mark(_ context.Context, seq uint64, _ events.Digest) error {
	f.marked = seq
	return f.anchor
}

// newFixture returns a fixture in which an attempt with the given method is running. If method is
// empty, no attempt is started.
func newFixture(t *testing.T, method events.Method) *fixture {
	return newFixtureWithContract(t, queryContract, method)
}

// newFixtureWithContract is like newFixture, but it uses the given contract for the "asked"
// operation.
func newFixtureWithContract(t *testing.T, contract string, method events.Method) *fixture {
	t.Helper()
	w := rehearsal.New()
	do := func(c aggregate.Command) aggregate.Decision {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d
	}
	do(aggregate.RegisterOperation{Contract: rehearsal.Contract(contract)})
	do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	b := &fixture{world: w, secret: "very-secret", effect: do(rehearsal.Submit(rehearsal.Producer, "asked", `{}`, "run", "1")).EffectID}
	claim := w.Claim(b.effect)
	claim.CredentialSHA256 = rehearsal.Contract(contract).Credential(b.secretValue)
	do(claim)
	do(w.Report(b.effect, events.OutcomeUnknown, nil))
	if method != "" {
		start := w.Start(rehearsal.Operator, b.effect, method)
		start.DeadlineMS, start.CredentialSHA256 = 5000, claim.CredentialSHA256
		b.attempt = do(start).AttemptID
	}
	b.log = eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
	for _, e := range w.Entries {
		if err := b.log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	b.start = w.At.Add(time.Second)
	b.now = b.start.Time().Add(time.Hour) // deliberately differs from the ledger's clock
	b.ledger = ledger.New(ledger.Config{Writer: "W", Read: b.readClock, Entropy: rand.Reader}, b.log, w.State)
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan error, 1)
	go func() { over <- b.ledger.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-over })
	b.Reconciler = New(Config{Self: w.Dispatcher(), Now: func() time.Time { return b.now }, Secret: b.secretValue, Asker: b}, b.ledger, b)
	return b
}

func (f *fixture) secretValue(string) (string, bool) { return f.secret, true }

// respondWith sets the service's response.
func (f *fixture) respondWith(status int64, body string) {
	f.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
		return operation.Response{Status: status, Body: []byte(body)}, nil
	}
}

// runAttempt runs the fixture's attempt, and then checks that the secret has not leaked into the
// log.
func (f *fixture) runAttempt(t *testing.T) *wire.Effect {
	t.Helper()
	v, err := f.Attempt(t.Context(), f.effect, f.attempt)
	if err != nil {
		t.Fatal(err)
	}
	entries, err := f.log.Read(t.Context(), 1, 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.Contains(string(e.Body), "very-secret") {
			t.Errorf("entry %d has the secret", e.Seq)
		}
	}
	return v
}

func assertInconclusive(t *testing.T, v *wire.Effect) {
	t.Helper()
	if v.State != wire.StateUnknown || len(v.Attempts) != 1 || v.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatalf("%s %+v", v.State, v.Attempts)
	}
}

// An attempt sends a single query, using the effect's idempotency key and the deadline that is
// recorded in the log. If the response matches a rule, the effect is settled (invariants R1 and
// R2).
func TestAttemptQueriesOnceAndSettles(t *testing.T) {
	b := newFixture(t, events.MethodQuery)
	key := string(b.ledger.State().Effect(b.effect).Prepared.Binding.IdempotencyKey)
	b.respond = func(_ context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
		if call.Method != "GET" || !strings.HasSuffix(call.URL, "?key="+key) {
			t.Errorf("query = %s %s", call.Method, call.URL)
		}
		if left := deadline.Sub(b.now); left != 4*time.Second {
			t.Errorf("timeout = %s, want the remaining 4 s", left)
		}
		return operation.Response{Status: 200, Body: []byte(`{"id":"of very-secret"}`)}, nil
	}
	v := b.runAttempt(t)
	if v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded || v.Reason != events.ReasonReconciled || v.Attempts[0].Result != events.AttemptConclusive {
		t.Fatalf("%+v", v)
	}
	if !strings.HasPrefix(v.ProviderRef, "of ") {
		t.Fatalf("%q", v.ProviderRef)
	}
	// the attempt has already ended, so it must not query again
	if b.runAttempt(t); b.queries != 1 {
		t.Fatalf("queried %d times", b.queries)
	}
}

// Attempt does not contact the service unless the given ID identifies the effect's running attempt
// (invariant R1).
func TestOnlyRunningAttemptIsExecuted(t *testing.T) {
	b := newFixture(t, events.MethodQuery)
	before := b.ledger.State().Seq()
	v, err := b.Attempt(t.Context(), b.effect, "another")
	if err != nil || v.Attempts[0].Result != "" || b.queries != 0 || b.ledger.State().Seq() != before {
		t.Fatalf("%v %+v, queried %d times", err, v, b.queries)
	}
	if _, err := b.Attempt(t.Context(), "none", b.attempt); err == nil || b.queries != 0 {
		t.Fatalf("%v, queried %d times", err, b.queries)
	}
}

// An attempt is inconclusive if the response does not match any rule, if the response is lost, or
// if the service reports "not found" too early (invariant R2).
func TestUnprovenResponsesAreInconclusive(t *testing.T) {
	for name, answer := range map[string]func(*fixture){
		"no rule":   func(b *fixture) { b.respondWith(500, `{}`) },
		"not found": func(b *fixture) { b.respondWith(404, `{}`) },
		"no response": func(b *fixture) {
			b.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
				return operation.Response{Status: 200, Body: []byte(`{"id":"half"}`)}, errors.New("lost by very-secret")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, events.MethodQuery)
			answer(b)
			assertInconclusive(t, b.runAttempt(t))
		})
	}
}

// If a query uses a different secret than the original request, it may reach a different account,
// so a "not found" response proves nothing.
func TestQueryWithDifferentSecretProvesNothing(t *testing.T) {
	b := newFixture(t, events.MethodQuery)
	b.secret = "another"
	b.respondWith(404, `{}`)
	v := b.runAttempt(t)
	assertInconclusive(t, v)
	if a := v.Attempts[0]; !a.Unanswered || !strings.Contains(a.Evidence.Detail, "may have searched a different account") {
		t.Errorf("%+v", a)
	}
	b = newFixture(t, events.MethodQuery)
	b.secret = "another"
	b.respondWith(200, `{"id":"found"}`)
	if v := b.runAttempt(t); v.Outcome != events.OutcomeSucceeded {
		t.Errorf("the found effect is %s %s", v.State, v.Outcome)
	}
}

// A query that the service does not answer does not count toward the attempt limit, and the reply
// explains what went wrong. A valid response that does not match any rule does count toward the
// limit (invariant R8).
func TestUnansweredQueryDoesNotCount(t *testing.T) {
	for _, c := range []struct {
		status     int64
		body, says string
		unanswered bool
	}{
		{401, `{"error":"no such token"}`, "(status 401); the credentials were rejected", true},
		{403, ``, "check the operation's secrets", true},
		{405, ``, "check the query's URL", true},
		{302, ``, "redirect", true},
		{429, ``, "busy", true},
		{503, `{"id":"1"}`, "(status 503); the service reported a server error", true},
		{200, `<html>sign in</html>`, "is not JSON", true},
		{200, `{"state":"who knows"}`, "provider_ref does not evaluate to a valid provider reference", false},
		{204, ``, "no rule", false},
		{404, `{}`, "no record of the effect, but the query was early", true},
	} {
		b := newFixture(t, events.MethodQuery)
		b.respondWith(c.status, c.body)
		v := b.runAttempt(t)
		assertInconclusive(t, v)
		if a := v.Attempts[0]; a.Unanswered != c.unanswered || a.Evidence == nil || a.Evidence.Status != c.status || !strings.Contains(a.Evidence.Detail, c.says) {
			t.Errorf("%d %s: %v %+v", c.status, c.body, a.Unanswered, a.Evidence)
		}
	}
	for method, says := range map[events.Method]bool{events.MethodQuery: true, events.MethodResubmitSameKey: false} {
		b := newFixture(t, method)
		b.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
			return operation.Response{}, errors.New("connection lost")
		}
		v := b.runAttempt(t)
		assertInconclusive(t, v)
		if a := v.Attempts[0]; a.Unanswered != says || a.Evidence.Detail != "connection lost" {
			t.Errorf("%s without a response: %v %+v", method, a.Unanswered, a.Evidence)
		}
	}
}

// The end of an attempt is recorded even if the caller's context is canceled (invariant R3).
func TestCanceledAttemptIsRecorded(t *testing.T) {
	b := newFixture(t, events.MethodQuery)
	ctx, leave := context.WithCancel(t.Context())
	b.respond = func(ctx context.Context, _ operation.Call, _ time.Time) (operation.Response, error) {
		leave()
		<-ctx.Done()
		return operation.Response{}, ctx.Err()
	}
	v, err := b.Attempt(ctx, b.effect, b.attempt)
	if err != nil {
		t.Fatal(err)
	}
	assertInconclusive(t, v)
}

// A resubmission uses the credential that the effect was claimed with, and is sent only after the
// start of the attempt has been recorded in the anchor. The service's response then settles the
// effect (invariant R4).
func TestResubmissionSettlesEffect(t *testing.T) {
	b := newFixture(t, events.MethodResubmitSameKey)
	b.respondWith(200, `{}`)
	v := b.runAttempt(t)
	if v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded || b.sends != 1 || b.queries != 0 {
		t.Fatalf("%+v, sent %d times", v, b.sends)
	}
}

// mustDo submits a command to the ledger, and fails the test if the command does not succeed.
func (f *fixture) mustDo(t *testing.T, c aggregate.Command) {
	t.Helper()
	if o, err := f.ledger.Do(t.Context(), events.SystemActor, c); err != nil || o.Refusal != nil {
		t.Fatal(err, o.Refusal)
	}
}

// If the owner revokes the operator's access after an attempt has started but before its request is
// sent, the service is not contacted (invariant R7).
func TestRevokedAuthorityStopsAttempt(t *testing.T) {
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		b := newFixture(t, method)
		users := slices.DeleteFunc(rehearsal.Users(), func(u events.User) bool { return u.Role == events.RoleOperator && u.Tenant == "main" })
		b.mustDo(t, aggregate.ChangeAccess{Users: users})
		b.respondWith(200, `{"id":"1"}`)
		assertInconclusive(t, b.runAttempt(t))
		if b.sends+b.queries != 0 {
			t.Errorf("%s: the service was reached", method)
		}
	}
	b := newFixture(t, events.MethodResubmitSameKey)
	b.mustDo(t, aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"})
	b.respondWith(200, `{"id":"1"}`)
	assertInconclusive(t, b.runAttempt(t))
	if b.sends != 0 {
		t.Error("sent for a cancelled run")
	}
}

// The request is not resubmitted if the credential has changed or if the anchor cannot be written
// (invariant R4).
func TestResubmissionRequiresSameCredentialAndAnchor(t *testing.T) {
	for says, hold := range map[string]func(*fixture){
		"credential": func(b *fixture) { b.secret = "another" },
		"anchor":     func(b *fixture) { b.anchor = errors.New("disk full") },
	} {
		b := newFixture(t, events.MethodResubmitSameKey)
		hold(b)
		b.respondWith(200, `{}`)
		assertInconclusive(t, b.runAttempt(t))
		if b.sends != 0 || !b.ledger.State().Effect(b.effect).Attempts[0].Unanswered {
			t.Errorf("%s: the request was sent, or the attempt counts", says)
		}
	}
}

// If a response does not match any of the resubmission rules, the attempt is inconclusive, even if
// the rules for the original request would match it. This is because the result of the second
// request does not prove the outcome of the first (invariant R4).
func TestUnmatchedResubmissionIsInconclusive(t *testing.T) {
	b := newFixture(t, events.MethodResubmitSameKey)
	b.respondWith(409, `{}`)
	assertInconclusive(t, b.runAttempt(t))
}

// A process does not execute an attempt that was started by another process (invariant R1).
func TestAttemptStartedByOtherProcessIsNotExecuted(t *testing.T) {
	b := newFixture(t, events.MethodQuery)
	b.cfg.Self.Incarnation = "another"
	b.respondWith(200, `{"id":"1"}`)
	assertInconclusive(t, b.runAttempt(t))
	if b.queries != 0 {
		t.Fatal("asked")
	}
}

// An automatic attempt runs once it becomes due, and not before (invariant R5).
func TestAutomaticAttemptRunsWhenDue(t *testing.T) {
	b := newFixture(t, "")
	b.respondWith(200, `{"id":"1"}`)
	_, at := b.ledger.State().NextAuto()
	b.elapsed.Store(int64(at.Sub(b.start)) - 1)
	if e, _ := b.effectIfDue(b.effect); e != nil {
		t.Fatal("the attempt is due too early")
	}
	ctx, stop := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() { defer close(over); b.Run(ctx, time.Millisecond) }()
	b.elapsed.Add(1)
	for b.ledger.State().Effect(b.effect).State != wire.StateSettled {
		time.Sleep(time.Millisecond)
	}
	stop()
	<-over
	a := b.ledger.State().Effect(b.effect).Attempts
	if len(a) != 1 || a[0].AuthorizedBy != events.SystemActor {
		t.Fatalf("%+v", a)
	}
}
