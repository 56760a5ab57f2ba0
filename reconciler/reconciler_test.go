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

const asked = `name: asked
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

// bench is a reconciler on a ledger with one unknown effect and a running attempt.
// The test is the service.
type bench struct {
	*Reconciler
	world   *rehearsal.World
	log     *eventlog.Memory
	ledger  *ledger.Ledger
	effect  events.EffectID
	attempt events.AttemptID
	now     time.Time
	answer  func(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error)
	asks    int
	sends   int
	marked  uint64 // position in the anchor
	anchor  error
	secret  string
	start   events.Instant // of the ledger's clock
	passed  atomic.Int64   // since then
}

func (b *bench) read() ledger.Reading {
	passed := time.Duration(b.passed.Load())
	return ledger.Reading{Wall: b.start.Add(passed), Mono: passed}
}

// Ask is the service.
func (b *bench) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	b.asks++
	return b.answer(ctx, call, deadline)
}

// Again is the service, asked to do it again.
func (b *bench) Again(ctx context.Context, e *aggregate.Effect, _ operation.Payload, c *operation.Contract, secret func(string) (string, bool), deadline time.Time) (operation.Response, error) {
	b.sends++
	if v, _ := secret("TOKEN"); v != "very-secret" || b.marked < b.ledger.State().Seq() {
		return operation.Response{}, errors.New("another secret, or not marked")
	}
	return b.answer(ctx, operation.Call{Method: "AGAIN"}, deadline)
}

// Mark is the anchor.
func (b *bench) Mark(_ context.Context, seq uint64, _ events.Digest) error {
	b.marked = seq
	return b.anchor
}

// newBench has an attempt by a method that runs; none if it is empty.
func newBench(t *testing.T, method events.Method) *bench { return newBenchOf(t, asked, method) }

// newBenchOf is like newBench, with another text for the operation "asked".
func newBenchOf(t *testing.T, contract string, method events.Method) *bench {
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
	b := &bench{world: w, secret: "very-secret", effect: do(rehearsal.Submit(rehearsal.Producer, "asked", `{}`, "run", "1")).EffectID}
	claim := w.Claim(b.effect)
	claim.CredentialSHA256 = rehearsal.Contract(contract).Credential(b.value)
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
	b.now = b.start.Time().Add(time.Hour) // another clock than the ledger's
	b.ledger = ledger.New(ledger.Config{Writer: "W", Read: b.read, Entropy: rand.Reader}, b.log, w.State)
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan error, 1)
	go func() { over <- b.ledger.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-over })
	b.Reconciler = New(Config{Self: w.Dispatcher(), Now: func() time.Time { return b.now }, Secret: b.value, Asker: b}, b.ledger, b)
	return b
}

func (b *bench) value(string) (string, bool) { return b.secret, true }

// says has the service answer.
func (b *bench) says(status int64, body string) {
	b.answer = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
		return operation.Response{Status: status, Body: []byte(body)}, nil
	}
}

// ends carries the attempt out; no secret of the query is in the log.
func (b *bench) ends(t *testing.T) *wire.Effect {
	t.Helper()
	v, err := b.Attempt(t.Context(), b.effect, b.attempt)
	if err != nil {
		t.Fatal(err)
	}
	entries, err := b.log.Read(t.Context(), 1, 100)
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

func inconclusive(t *testing.T, v *wire.Effect) {
	t.Helper()
	if v.State != wire.StateUnknown || len(v.Attempts) != 1 || v.Attempts[0].Result != events.AttemptInconclusive {
		t.Fatalf("%s %+v", v.State, v.Attempts)
	}
}

// An attempt asks once, by the effect's key, until the deadline that the log has; what
// a rule matches settles (R1, R2).
func TestAttempt(t *testing.T) {
	b := newBench(t, events.MethodQuery)
	key := string(b.ledger.State().Effect(b.effect).Prepared.Binding.IdempotencyKey)
	b.answer = func(_ context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
		if call.Method != "GET" || !strings.HasSuffix(call.URL, "?key="+key) {
			t.Errorf("asked %s %s", call.Method, call.URL)
		}
		if left := deadline.Sub(b.now); left != 4*time.Second {
			t.Errorf("the service has %s, want the 4 s that are left", left)
		}
		return operation.Response{Status: 200, Body: []byte(`{"id":"of very-secret"}`)}, nil
	}
	v := b.ends(t)
	if v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded || v.Reason != events.ReasonReconciled || v.Attempts[0].Result != events.AttemptConclusive {
		t.Fatalf("%+v", v)
	}
	if !strings.HasPrefix(v.ProviderRef, "of ") {
		t.Fatalf("%q", v.ProviderRef)
	}
	if b.ends(t); b.asks != 1 { // it is over
		t.Fatalf("asked %d times", b.asks)
	}
}

// Only the attempt that runs is carried out (R1).
func TestAnotherAttempt(t *testing.T) {
	b := newBench(t, events.MethodQuery)
	before := b.ledger.State().Seq()
	v, err := b.Attempt(t.Context(), b.effect, "another")
	if err != nil || v.Attempts[0].Result != "" || b.asks != 0 || b.ledger.State().Seq() != before {
		t.Fatalf("%v %+v, asked %d times", err, v, b.asks)
	}
	if _, err := b.Attempt(t.Context(), "none", b.attempt); err == nil || b.asks != 0 {
		t.Fatalf("%v, asked %d times", err, b.asks)
	}
}

// What no rule matches, what does not come, and "not found" before the rules take it
// for a proof, prove nothing (R2).
func TestInconclusive(t *testing.T) {
	for name, answer := range map[string]func(*bench){
		"no rule":   func(b *bench) { b.says(500, `{}`) },
		"not found": func(b *bench) { b.says(404, `{}`) },
		"no answer": func(b *bench) {
			b.answer = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
				return operation.Response{Status: 200, Body: []byte(`{"id":"half"}`)}, errors.New("lost by very-secret")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, events.MethodQuery)
			answer(b)
			inconclusive(t, b.ends(t))
		})
	}
}

// Another account does not know the effect, which proves nothing.
func TestAskedWithAnotherSecret(t *testing.T) {
	b := newBench(t, events.MethodQuery)
	b.secret = "another"
	b.says(404, `{}`)
	v := b.ends(t)
	inconclusive(t, v)
	if a := v.Attempts[0]; !a.Unanswered || !strings.Contains(a.Evidence.Detail, "different secrets") {
		t.Errorf("%+v", a)
	}
	b = newBench(t, events.MethodQuery)
	b.secret = "another"
	b.says(200, `{"id":"found"}`)
	if v := b.ends(t); v.Outcome != events.OutcomeSucceeded {
		t.Errorf("what is found is %s %s", v.State, v.Outcome)
	}
}

// What is no answer to the question does not count, and the reply says at once what came
// instead; what the rules do not read of an answer counts (R8).
func TestUnanswered(t *testing.T) {
	for _, c := range []struct {
		status     int64
		body, says string
		unanswered bool
	}{
		{401, `{"error":"no such token"}`, "(401); it rejected the credentials", true},
		{403, ``, "check the operation's secrets", true},
		{405, ``, "check the query's URL", true},
		{302, ``, "redirect", true},
		{429, ``, "busy", true},
		{503, `{"id":"1"}`, "(503); it reported a server error", true},
		{200, `<html>sign in</html>`, "is not JSON", true},
		{200, `{"state":"who knows"}`, "provider_ref is not a valid reference", false},
		{204, ``, "no rule", false},
		{404, `{}`, "no record of the effect", false},
	} {
		b := newBench(t, events.MethodQuery)
		b.says(c.status, c.body)
		v := b.ends(t)
		inconclusive(t, v)
		if a := v.Attempts[0]; a.Unanswered != c.unanswered || a.Evidence == nil || a.Evidence.Status != c.status || !strings.Contains(a.Evidence.Detail, c.says) {
			t.Errorf("%d %s: %v %+v", c.status, c.body, a.Unanswered, a.Evidence)
		}
	}
	for method, says := range map[events.Method]bool{events.MethodQuery: true, events.MethodResubmitSameKey: false} {
		b := newBench(t, method)
		b.answer = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
			return operation.Response{}, errors.New("connection lost")
		}
		v := b.ends(t)
		inconclusive(t, v)
		if a := v.Attempts[0]; a.Unanswered != says || a.Evidence.Detail != "connection lost" {
			t.Errorf("%s without an answer: %v %+v", method, a.Unanswered, a.Evidence)
		}
	}
}

// Whoever asked may leave: the end of the attempt is recorded all the same (R3).
func TestLeftAttempt(t *testing.T) {
	b := newBench(t, events.MethodQuery)
	ctx, leave := context.WithCancel(t.Context())
	b.answer = func(ctx context.Context, _ operation.Call, _ time.Time) (operation.Response, error) {
		leave()
		<-ctx.Done()
		return operation.Response{}, ctx.Err()
	}
	v, err := b.Attempt(ctx, b.effect, b.attempt)
	if err != nil {
		t.Fatal(err)
	}
	inconclusive(t, v)
}

// The same request again, with the claim's credential, once its start is in the
// anchor; its answer settles (R4).
func TestSameKeyAgain(t *testing.T) {
	b := newBench(t, events.MethodResubmitSameKey)
	b.says(200, `{}`)
	v := b.ends(t)
	if v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded || b.sends != 1 || b.asks != 0 {
		t.Fatalf("%+v, sent %d times", v, b.sends)
	}
}

// does has a command decided by the ledger.
func (b *bench) does(t *testing.T, c aggregate.Command) {
	t.Helper()
	if o, err := b.ledger.Do(t.Context(), events.SystemActor, c); err != nil || o.Refusal != nil {
		t.Fatal(err, o.Refusal)
	}
}

// Between start and send the owner may take back what the attempt rests on (R7).
func TestAuthorityLost(t *testing.T) {
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		b := newBench(t, method)
		users := slices.DeleteFunc(rehearsal.Users(), func(u events.User) bool { return u.Role == events.RoleOperator && u.Tenant == "main" })
		b.does(t, aggregate.ChangeAccess{Users: users})
		b.says(200, `{"id":"1"}`)
		inconclusive(t, b.ends(t))
		if b.sends+b.asks != 0 {
			t.Errorf("%s: the service was reached", method)
		}
	}
	b := newBench(t, events.MethodResubmitSameKey)
	b.does(t, aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"})
	b.says(200, `{"id":"1"}`)
	inconclusive(t, b.ends(t))
	if b.sends != 0 {
		t.Error("sent for a cancelled run")
	}
}

// Nothing goes out with another credential, or without the anchor (R4).
func TestSameKeyHeldBack(t *testing.T) {
	for says, hold := range map[string]func(*bench){
		"credential": func(b *bench) { b.secret = "another" },
		"anchor":     func(b *bench) { b.anchor = errors.New("disk full") },
	} {
		b := newBench(t, events.MethodResubmitSameKey)
		hold(b)
		b.says(200, `{}`)
		inconclusive(t, b.ends(t))
		if b.sends != 0 || !b.ledger.State().Effect(b.effect).Attempts[0].Unanswered {
			t.Errorf("%s: sent, or it counts", says)
		}
	}
}

// What the rules for a resubmission leave out proves nothing, though the rules for
// the send would read it (R4): what the second request came to is not the first.
func TestSameKeyRefused(t *testing.T) {
	b := newBench(t, events.MethodResubmitSameKey)
	b.says(409, `{}`)
	inconclusive(t, b.ends(t))
}

// What another process has started is not carried out here (R1).
func TestAnothersAttempt(t *testing.T) {
	b := newBench(t, events.MethodQuery)
	b.cfg.Self.Incarnation = "another"
	b.says(200, `{"id":"1"}`)
	inconclusive(t, b.ends(t))
	if b.asks != 0 {
		t.Fatal("asked")
	}
}

// The ledger asks by itself what the contract lets it, when it is due (R5).
func TestAuto(t *testing.T) {
	b := newBench(t, "")
	b.says(200, `{"id":"1"}`)
	_, at := b.ledger.State().NextAuto()
	b.passed.Store(int64(at.Sub(b.start)) - 1)
	if id := b.due(); id != "" {
		t.Fatal("due before its time")
	}
	ctx, stop := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() { defer close(over); b.Run(ctx, time.Millisecond) }()
	b.passed.Add(1)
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
