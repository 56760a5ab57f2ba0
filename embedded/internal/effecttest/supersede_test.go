package effecttest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// throttlingEdits make the node retry a 429 of the protected operation "charge".
var throttlingEdits = slices.Concat(testnode.ProtectedPayloadEdits,
	[]string{"reconcile:", "  - {when: response.status == 429, outcome: no_effect, retry: true}\nkeep_trying: true\nexpires: 1h\nreconcile:"})

// A gatedService holds the first send until it is opened, and answers it with 429.
type gatedService struct {
	*testnode.Service
	arrived    chan struct{}
	open       func()
	hasArrived atomic.Bool
}

func newGatedService(t *testing.T) *gatedService {
	gate := make(chan struct{})
	s := &gatedService{Service: testnode.NewService(t), arrived: make(chan struct{}), open: sync.OnceFunc(func() { close(gate) })}
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		if s.hasArrived.Swap(true) {
			s.RespondOK(w, r)
			return
		}
		close(s.arrived)
		<-gate
		w.WriteHeader(http.StatusTooManyRequests)
	})
	return s
}

// wantAmounts checks the amounts that have been sent, in any order.
func (s *gatedService) wantAmounts(t *testing.T, amounts ...int) {
	t.Helper()
	var want []string
	for _, amount := range amounts {
		want = append(want, fmt.Sprintf(`{"account":"a-1","amount":%d}`, amount))
	}
	var bodies []string
	for _, send := range s.Sends() {
		bodies = append(bodies, send.Body)
	}
	if got := slices.Sorted(slices.Values(bodies)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("sends = %v, want the amounts %v", got, amounts)
	}
}

// startWithChargeInFlight returns a node that is sending a charge of 5 cents for the step "pay".
func startWithChargeInFlight(t *testing.T) (*testnode.Fixture, *gatedService, wire.Effect) {
	s := newGatedService(t)
	r := testnode.New(t, s.Service, throttlingEdits...)
	r.Start()
	t.Cleanup(s.open)
	r.OpenTask("shop", 10_000)
	first := r.SubmitNoWait("run", "pay")
	testnode.Receive(t, "the first send", s.arrived)
	return r, s, first
}

func awaitStop(r *testnode.Fixture, id events.EffectID, corrected int64) {
	r.Helper()
	testnode.Eventually(r, "the stop", func() bool {
		v := r.GetEffect(id).Verdict
		return v != nil && v.Superseded != nil && v.Superseded.Corrected["usd_cents"] == corrected
	})
}

func awaitFate(r *testnode.Fixture, id events.EffectID, want wire.Fate) {
	r.Helper()
	testnode.Eventually(r, "the fate "+string(want), func() bool { return r.GetEffect(id).Fate == want })
}

func TestCorrectionIsDecidedAfterTheResultInFlight(t *testing.T) {
	t.Parallel()
	r, s, first := startWithChargeInFlight(t)
	producer, impatient := r.UserClient("producer"), testnode.NewReplacement(first, 6)
	impatient.TimeoutMS = 1
	if e, err := producer.Submit(t.Context(), impatient); testnode.RefusalCode(err) != wire.WaitTimeout || e.EffectID != "" {
		t.Fatalf("result = %s, %v, want wait_timeout without an effect", testnode.FormatEffect(e), err)
	}
	results := map[int]chan error{7: make(chan error, 1), 8: make(chan error, 1)}
	for _, amount := range []int{7, 8} {
		go func() {
			_, err := producer.Submit(t.Context(), testnode.NewReplacement(first, amount))
			results[amount] <- err
		}()
		awaitStop(r, first.EffectID, int64(amount))
	}
	testnode.WantRefusal(t, testnode.Receive(t, "the earlier correction's reply", results[7]), wire.BindingMismatch)
	s.open()
	testnode.Must(t, testnode.Receive(t, "the later correction's reply", results[8]))
	s.wantAmounts(t, 5, 8)
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestQueuedCorrectionWaitsForTheResultInFlight(t *testing.T) {
	t.Parallel()
	r, s, first := startWithChargeInFlight(t)
	r.Enqueue("producer", testnode.NewReplacement(first, 6))
	r.Enqueue("producer", testnode.NewReplacement(first, 7))
	awaitStop(r, first.EffectID, 7)
	s.open()
	awaitFate(r, first.EffectID, wire.FateDone)
	r.AwaitEmptyQueue()
	s.wantAmounts(t, 5, 7)
	a, err := r.UserClient("operator").Attention(t.Context())
	if err != nil || len(a.Items) > 0 {
		t.Errorf("attention = %+v, %v, want no items", a.Items, err)
	}
}

func TestSecondQueuedCorrectionWithTheFirstID(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]int{"new amount": 7, "first amount": 5} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, s, first := startWithChargeInFlight(t)
			operator, pause := r.UserClient("operator"), wire.PauseRequest{Reason: "wrong amounts"}
			pause.Operation = "charge"
			_, err := operator.Pause(t.Context(), pause)
			testnode.Must(t, err)
			s.open()
			for _, amount := range []int{8, last} {
				r.Enqueue("producer", testnode.NewReplacement(first, amount))
				r.AwaitEmptyQueue()
			}
			_, err = operator.Resume(t.Context(), pause)
			testnode.Must(t, err)
			stopped := r.GetEffect(r.GetEffect(first.EffectID).LatestAttempt)
			awaitStop(r, stopped.EffectID, int64(last))
			r.Enqueue("producer", testnode.NewReplacement(stopped, last))
			awaitFate(r, first.EffectID, wire.FateDone)
			s.wantAmounts(t, 5, last)
			r.Stop()
			testnode.CheckProjection(t, r)
		})
	}
}

// Invariant I14 of the intake.
func TestResumeFirstReadsTheQueuedCorrections(t *testing.T) {
	t.Parallel()
	r, s, first := startWithChargeInFlight(t)
	operator := r.UserClient("operator")
	_, err := operator.Pause(t.Context(), wire.PauseRequest{Reason: "wrong amounts"})
	testnode.Must(t, err)
	s.open()
	testnode.Eventually(t, "the node's own attempt", func() bool { return r.GetEffect(first.EffectID).LatestAttempt != "" })
	// The pause blocks the first of these, and the correction is far behind it.
	for range 200 {
		r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "other", 1)})
	}
	r.Enqueue("producer", testnode.NewReplacement(first, 6))
	resumed, err := operator.Resume(t.Context(), wire.PauseRequest{})
	testnode.Must(t, err)
	awaitFate(r, first.EffectID, wire.FateDone)
	r.AwaitQueuedOutcome("run", "other")
	s.wantAmounts(t, 5, 1, 6)
	isStop := func(ev events.Event) bool { return ev.Type == events.TypeStepEnded }
	if !slices.ContainsFunc(testnode.ReadAll(t, r.AttachLog())[:resumed.Position.Seq], func(e events.Stored) bool { return slices.ContainsFunc(e.Events, isStop) }) {
		t.Error("the log has no stop before the resume, want one")
	}
}

func TestMalformedQueuedCorrectionStopsTheOldRequest(t *testing.T) {
	t.Parallel()
	r, s, first := startWithChargeInFlight(t)
	r.EnqueueRaw("producer", `{"task_id":"shop","operation":"charge","run_id":"run","causal_id":"pay","replaces":"`+string(first.EffectID)+
		`","payload":{"amount":6, "account":"a-1"},"expires_in":5}`)
	awaitStop(r, first.EffectID, 6)
	s.open()
	awaitFate(r, first.EffectID, wire.FateSuperseded)
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "pay", 5)})
	r.AwaitEmptyQueue()

	operator := r.UserClient("operator")
	causes := func() (all []string) {
		a, err := operator.Attention(t.Context())
		testnode.Must(t, err)
		for _, item := range a.Items {
			all = append(all, string(item.Cause))
		}
		return all
	}
	if got := strings.Join(causes(), " "); got != "denied superseded" {
		t.Errorf("causes after a copy of the first request = %q, want the denial and the stop", got)
	}
	_, err := operator.Revoke(t.Context(), wire.EffectReasonRequest{EffectID: first.EffectID})
	testnode.Must(t, err)
	if got := causes(); len(got) > 0 {
		t.Errorf("causes after the revocation = %q, want none", got)
	}
	s.wantAmounts(t, 5)
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestReissueMovesAProtectedPayloadToTheNewestVersion(t *testing.T) {
	t.Parallel()
	wrong, right := testnode.NewService(t), testnode.NewService(t)
	r := testnode.New(t, wrong, testnode.ProtectedPayloadEdits...)
	declined := startAndDecline(r, wrong)
	r.WriteFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", right.URL,
		"payload: plain", "payload: protected").Replace(testnode.ChargeContract))
	r.Reload()
	e, err := r.UserClient("operator").RetryEffect(t.Context(), wire.RetryRequest{EffectID: declined.EffectID, Replace: true, UnchangedSince: declined.Position.String()})
	testnode.Must(t, err)
	e = r.AwaitOutcome(e.EffectID)
	if e.Version != 2 || e.Charged["usd_cents"] != 5 {
		t.Errorf("effect = %s, want 5 cents charged under version 2", testnode.FormatEffect(e))
	}
	wrong.CheckSends(t, 1)
	right.CheckSends(t, 1)
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestMalformedDirectCorrectionStopsTheOldRequest(t *testing.T) {
	t.Parallel()
	r, s, first := startWithChargeInFlight(t)
	producer, _ := dialRaw(r, "producer")
	for _, c := range []struct{ members, want string }{
		{`"payload":` + string(testnode.NewChargeRequest("run", "pay", 5).Payload) + `,"expires_in":5`, "was not stopped"},
		{`"payload":{"amount":6,"account":"a-1"},"expires_in":5`, "the correction is recorded"},
		{`"payload":{"amount":7,"account":"a-1"},"expires_at":"soon"`, "the correction is recorded"},
	} {
		reply, err := producer.RequestWithContext(t.Context(), wire.APISubject("main", "producer", wire.EffectSubmit),
			[]byte(`{"task_id":"shop","operation":"charge","run_id":"run","causal_id":"pay","replaces":"`+string(first.EffectID)+`",`+c.members+`}`))
		testnode.Must(t, err)
		if got := string(reply.Data); !strings.Contains(got, "invalid_request") || !strings.Contains(got, c.want) {
			t.Errorf("the reply to %s is %s, want invalid_request with %q", c.members, got, c.want)
		}
	}
	awaitStop(r, first.EffectID, 7)
	s.open()
	awaitFate(r, first.EffectID, wire.FateSuperseded)

	_, err := r.UserClient("operator").Revoke(t.Context(), wire.EffectReasonRequest{EffectID: first.EffectID})
	testnode.Must(t, err)
	awaitFate(r, first.EffectID, wire.FateStopped)
	for who, want := range map[string]bool{"operator": true, "producer": false} {
		e, err := r.UserClient(who).Get(t.Context(), wire.GetRequest{EffectID: first.EffectID})
		testnode.Must(t, err)
		if got := strings.Contains(e.Verdict.Instead, "new step"); got != want {
			t.Errorf("the %s is told %q about the closed step, want another way = %t", who, e.Verdict.Instead, want)
		}
	}
	s.wantAmounts(t, 5)
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestProtectedPayloadIsReissuedAfterAMistakenPolicy(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, testnode.ProtectedPayloadEdits[0], testnode.ProtectedPayloadEdits[1]+"\nunique: {key: \"${payload.account}\"}")
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy+`forbid (principal in Role::"producer", action, resource);`)
	r.Start()
	r.OpenTask("shop", 10_000)
	if _, err := r.TrySubmit(testnode.NewChargeRequest("run", "pay", 5), wire.WaitNone); err == nil {
		t.Fatal("the request was accepted, want a denial")
	}
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.Reload()
	operator := r.UserClient("operator")
	e, err := operator.Get(t.Context(), wire.GetRequest{RunID: "run", CausalID: "pay"})
	testnode.Must(t, err)
	e, err = operator.RetryEffect(t.Context(), wire.RetryRequest{EffectID: e.EffectID, Replace: true})
	testnode.Must(t, err)
	awaitFate(r, e.EffectID, wire.FateDone)
	s.CheckSends(t, 1)
}
