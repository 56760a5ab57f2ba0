package reconciler

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A story runs the real reconciler and the real rules on one step, without a writer. It is the reconciler's
// ledger, service and anchor. Its log is audited at the end.
type story struct {
	*Reconciler
	t        *testing.T
	contract *operation.Contract
	first    events.EffectID

	mu      sync.Mutex
	world   *rehearsal.World
	pages   []operation.Response // the service's answers; the last one is repeated
	queried []events.Instant
	asked   operation.Call // the latest query
}

const storyContract = `name: pay
version: 1
input: {type: object}
resource: payments
cost: {usd_cents: "5"}
expires: 20h
timeout: 10s
keep_trying: true
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/payments"}
`

// newStory returns a story whose step has been claimed. `settings` completes storyContract.
func newStory(t *testing.T, settings string) *story {
	t.Helper()
	return newStoryOf(t, storyContract+settings)
}

func newStoryOf(t *testing.T, contract string) *story {
	t.Helper()
	c, err := operation.Propose("pay.yaml", []byte(contract))
	if err != nil {
		t.Fatal(err)
	}
	s := &story{t: t, contract: c, world: rehearsal.New()}
	s.must(aggregate.RegisterOperation{Contract: c})
	s.must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	s.first = s.must(rehearsal.Submit(rehearsal.Producer, "pay", `{}`, "run", "1")).EffectID
	s.claim()
	t.Cleanup(func() {
		a := audit.New()
		for _, entry := range s.world.Entries {
			a.Entry(entry)
		}
		if f := a.Report().First; f != nil {
			t.Errorf("the audit found %+v, want nothing", *f)
		}
	})
	s.startReconciler()
	return s
}

func (s *story) startReconciler() {
	s.Reconciler = New(Config{Self: s.world.Dispatcher(), Now: time.Now, Secret: noSecret, Asker: s, HasRoomForRetry: s.hasRoom}, s, s)
}

func (s *story) hasRoom(events.EffectID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.world.IsFull
}

func noSecret(string) (string, bool) { return "", false }

func (s *story) Do(_ context.Context, _ events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.world.Do(c)
	return ledger.Outcome{Decision: d, State: s.world.State, At: s.world.At}, nil
}

func (s *story) State() *aggregate.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.world.State
}

func (s *story) Now() (events.Instant, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.world.At, true
}

func (s *story) Adopted() <-chan struct{} { return nil }

func (s *story) LateReportTime(events.EffectID) events.Instant { return 0 }

func (s *story) Mark(context.Context, uint64, events.Digest) error { return nil }

func (s *story) Ask(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	page := s.pages[0]
	if len(s.pages) > 1 {
		s.pages = s.pages[1:]
	}
	s.queried, s.asked = append(s.queried, s.world.At), call
	return page, nil
}

func (s *story) Again(ctx context.Context, _ *aggregate.Effect, _ operation.Payload, _ *operation.Contract, _ func(string) (string, bool),
	deadline time.Time) (operation.Response, error) {
	return s.Ask(ctx, operation.Call{}, deadline)
}

func (s *story) must(c aggregate.Command) aggregate.Decision {
	s.t.Helper()
	o, _ := s.Do(s.t.Context(), "", c)
	if o.Refusal != nil {
		s.t.Fatalf("%T was refused: %v", c, o.Refusal)
	}
	return o.Decision
}

func (s *story) wait(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.Tick(d)
}

// latest returns the step's latest attempt.
func (s *story) latest() *aggregate.Effect {
	state := s.State()
	return state.Effect(state.LatestAttempt(rehearsal.Producer.Tenant, "run", "1"))
}

func (s *story) verdict() *wire.StepVerdict {
	now, _ := s.Now()
	return s.State().Verdict(s.first, aggregate.Conditions{}, now)
}

// claim claims the latest attempt, once its delay has passed.
func (s *story) claim() {
	s.t.Helper()
	e := s.latest()
	s.world.At = max(s.world.At, s.State().NotBefore(e))
	claim := s.world.Claim(e.ID)
	claim.CredentialSHA256 = e.Permit.CredentialSHA256
	if !s.must(claim).Claimed {
		s.t.Fatalf("the attempt is %s, want it to be claimed", s.latest().State)
	}
}

// timeOut reports that the send has ended without a response.
func (s *story) timeOut() { s.must(s.world.Report(s.latest().ID, events.OutcomeUnknown, nil)) }

// loseNode lets the claim's deadline pass, while its process may still be running.
func (s *story) loseNode() {
	s.wait(time.Minute)
	s.must(aggregate.Sweep{Limit: 1})
}

func (s *story) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.Restart()
}

// answerSend reports the response to the send.
func (s *story) answerSend(r operation.Response) {
	v, _ := s.contract.Classify(r, operation.Input{})
	report := s.world.Report(s.latest().ID, v.Outcome, v.Cost)
	if v.Outcome != events.OutcomeUnknown {
		report.Result = resultOf(v, r)
	}
	s.must(report)
}

func resultOf(v operation.Verdict, r operation.Response) aggregate.Result {
	return aggregate.Result{Outcome: v.Outcome, Means: v.Means, Reason: events.ReasonClassified, Cost: v.Cost, ProviderRef: v.ProviderRef, Retry: v.Retry,
		Evidence: events.Evidence{Source: "adapter", Status: r.Status, Rule: v.Rule, Named: v.Named}}
}

// start begins an operator's attempt, and returns the command with which the reconciler would end it.
func (s *story) start(m events.Method, pages ...operation.Response) aggregate.EndAttempt {
	s.t.Helper()
	s.pages = pages
	start := s.world.Start(rehearsal.Operator, s.latest().ID, m)
	start.CredentialSHA256 = s.latest().Claim.CredentialSHA256
	s.must(start)
	e := s.latest()
	return s.runTraced(s.t.Context(), e, e.Running(), false)
}

// query makes an operator's query, and returns the attempt that it was about.
func (s *story) query(pages ...operation.Response) *aggregate.Effect {
	s.t.Helper()
	id := s.must(s.start(events.MethodQuery, pages...)).EffectID
	return s.State().Effect(id)
}

func respond(status int64, body string) operation.Response {
	return operation.Response{Status: status, Body: []byte(body)}
}
