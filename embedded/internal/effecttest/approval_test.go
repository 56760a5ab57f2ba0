package effecttest

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newApprovalFixture returns a running ledger on which charges above 10.00 need approval. The task
// "shop" has the given budget in cents.
func newApprovalFixture(t testing.TB, s *testnode.Service, cents int64) *testnode.Fixture {
	t.Helper()
	r := testnode.New(t, s)
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.Start()
	r.OpenTask("shop", cents)
	return r
}

// submitResult is the result of an asynchronous submit.
type submitResult struct {
	wire.Effect
	err error
}

// submitAsync submits a charge in a goroutine, and returns a channel for the result.
func submitAsync(r *testnode.Fixture, causal string, amount int, wait string) <-chan submitResult {
	r.Helper()
	p, out := r.NewClient("producer"), make(chan submitResult, 1)
	go func() {
		e, err := p.Submit(r.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, amount), Wait: wait, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
		out <- submitResult{e, err}
	}()
	return out
}

// submitForApproval submits a charge that needs approval, and returns without waiting for a
// decision.
func submitForApproval(r *testnode.Fixture, causal string, amount int) wire.Effect {
	r.Helper()
	e, err := r.TrySubmit(testnode.NewChargeRequest("r", causal, amount), wire.WaitNone)
	if err != nil || e.State != wire.StatePrepared || e.Permit.State != wire.PermitPendingState {
		r.Fatal(err, testnode.FormatEffect(e))
	}
	return e
}

// awaitPending waits until exactly one effect is pending approval, and returns it.
func awaitPending(r *testnode.Fixture) (p wire.Pending) {
	r.Helper()
	testnode.Eventually(r, "one effect waits for approval", func() bool {
		l := r.ListPending("approver")
		if len(l) == 1 {
			p = l[0]
		}
		return len(l) == 1
	})
	return p
}

func deny(r *testnode.Fixture, p wire.Pending) (wire.Effect, error) {
	r.Helper()
	return r.UserClient("approver").Deny(r.Context(), r.NewSignedDecision("approver", p.EffectID, p.DenyStatement))
}

// checkPermits checks that the log contains the expected number of permits for an effect, and that
// the log passes verification.
func checkPermits(r *testnode.Fixture, id events.EffectID, permits int) {
	r.Helper()
	entries := testnode.ReadAll(r, r.AttachLog())
	testnode.FoldAndCheck(r, entries)
	if n := testnode.CountEvents(entries, events.TypePermitted, id); n != permits {
		r.Fatalf("%d permits in the log, want %d", n, permits)
	}
	r.Verify(entries)
}

// A charge below the limit does not require approval. A charge above the limit waits for approval,
// and is then admitted in the same log entry that records the approval. If an agent retries the
// request, the retry waits for the same effect (specification section 11).
func TestApprovalAdmitsWaitingEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	testnode.WantSettled(t, r.Submit("r", "small"), events.OutcomeSucceeded)
	var waiting [4]<-chan submitResult
	for i := range waiting {
		waiting[i] = submitAsync(r, "large", 1001, wire.WaitTerminal)
	}
	p := awaitPending(r)
	if p.Reason != "more than 10.00" || p.Budget["usd_cents"] != (wire.BudgetChange{Before: 99_995, After: 98_994}) {
		t.Fatalf("pending approval = %+v, want the policy's reason and the budget before and after", p)
	}
	_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "large", 1001), TimeoutMS: 1})
	testnode.WantRefusal(t, err, wire.WaitTimeout)
	s.CheckSends(t, 1)
	e, err := r.Approve(p)
	if err != nil || e.State != wire.StateAdmitted || e.Receipt == nil || e.Repeat || e.AdmitError != nil ||
		e.Permit.State != wire.PermitConsumed || e.Permit.Approver != "main/approver" || e.Permit.Kind != events.AuthorizationApproval {
		t.Fatalf("Approve = %v, %s; want the effect admitted with a consumed permit from main/approver", err, testnode.FormatEffect(e))
	}
	repeats := 0
	for _, w := range waiting {
		got := testnode.Receive(t, "a waiting submit", w)
		if got.err != nil || got.EffectID != p.EffectID {
			t.Fatalf("the waiting caller got %v, %s; want the approved effect", got.err, testnode.FormatEffect(got.Effect))
		}
		testnode.WantSettled(t, got.Effect, events.OutcomeSucceeded)
		if got.Repeat {
			repeats++
		}
	}
	if repeats != 3 {
		t.Errorf("%d repeats of 4 requests", repeats)
	}
	again, err := r.Approve(p) // simulate a double click
	if err != nil || !again.Repeat || again.State != wire.StateSettled {
		t.Fatalf("second Approve = %v, %s; want a repeat of the settled effect", err, testnode.FormatEffect(again))
	}
	entries := testnode.ReadAll(t, r.AttachLog())
	for _, entry := range entries {
		if n := testnode.CountEvents([]events.Stored{entry}, events.TypePermitted, p.EffectID); n == 1 && testnode.CountEvents([]events.Stored{entry}, events.TypeAdmitted, p.EffectID) != 1 {
			t.Error("permitted and admitted are not in one entry")
		}
	}
	if len(r.ListPending("approver")) != 0 {
		t.Error("the effect is still pending")
	}
	checkPermits(r, p.EffectID, 1)
	s.CheckSends(t, 2)
}

// An approval issues the permit even if the effect cannot be admitted because the budget is
// insufficient. Until the producer admits the effect, the admission error is reported to the
// approver, to the waiting producer and to anyone who reads the effect later (specification
// sections 7, 11).
func TestApprovalIssuesPermitWithoutBudget(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 2000)
	waiting := submitAsync(r, "large", 1500, wire.WaitTerminal)
	p := awaitPending(r)
	arrived, unblock := make(chan struct{}, 2), make(chan struct{})
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		select {
		case <-unblock:
		case <-r.Context().Done():
		}
		w.WriteHeader(http.StatusPaymentRequired)
	})
	held := submitAsync(r, "small", 600, wire.WaitTerminal) // reserves part of the budget
	testnode.Receive(t, "the other send", arrived)
	if b := awaitPending(r).Budget["usd_cents"]; b != (wire.BudgetChange{Before: 1400, After: -100}) {
		t.Errorf("budget %+v", b)
	}
	missing := func(e wire.Effect, err error) {
		t.Helper()
		if err != nil || e.EffectID != p.EffectID || e.State != wire.StatePermitted || e.Permit.State != wire.PermitIssued ||
			e.AdmitError == nil || e.AdmitError.Code != wire.BudgetExceeded || e.AdmitError.Message == "" {
			t.Fatal(err, testnode.FormatEffect(e))
		}
	}
	missing(r.Approve(p))
	got := testnode.Receive(t, "the waiting submit", waiting)
	missing(got.Effect, got.err)
	get := wire.GetRequest{EffectID: p.EffectID, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	missing(r.UserClient("producer").Get(t.Context(), get))
	missing(r.Approve(p)) // repeating the approval does not retry the admission
	_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "large", 1500)})
	testnode.WantRefusal(t, err, wire.BudgetExceeded)

	close(unblock)
	if h := testnode.Receive(t, "the other charge", held); h.err != nil || h.Outcome != events.OutcomeFailed {
		t.Fatal(h.err, testnode.FormatEffect(h.Effect))
	}
	r.Restart()
	// The effect is not admitted automatically, even though the budget now allows it.
	missing(r.UserClient("producer").Get(t.Context(), get))
	e, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "large", 1500), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil || e.AdmitError != nil || e.State != wire.StateSettled {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	checkPermits(r, p.EffectID, 1)
	s.CheckSends(t, 2)
}

// If an effect was created by a prepare request, approving it does not admit it. A submit request
// does, whether it arrives before or after the approval.
func TestSubmitAdmitsPreparedEffectAfterApproval(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	if _, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "after", 2000)); err != nil {
		t.Fatal(err)
	}
	if e, err := r.Approve(awaitPending(r)); err != nil || e.State != wire.StatePermitted || e.AdmitError != nil {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	after := testnode.Receive(t, "the later submit", submitAsync(r, "after", 2000, wire.WaitTerminal))

	if _, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "before", 2000)); err != nil {
		t.Fatal(err)
	}
	p := awaitPending(r)
	testnode.Eventually(t, "no request is in flight", func() bool { return inFlightCount(r) == 0 })
	waiting := submitAsync(r, "before", 2000, wire.WaitTerminal)
	testnode.Eventually(t, "the submit has arrived", func() bool { return inFlightCount(r) == 1 })
	// The two requests can share a log entry, and this reply then shows the admission.
	if e, err := r.Approve(p); err != nil || e.AdmitError != nil {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	before := testnode.Receive(t, "the waiting submit", waiting)

	if after.err != nil || before.err != nil {
		t.Fatal(after.err, before.err)
	}
	testnode.WantSettled(t, after.Effect, events.OutcomeSucceeded)
	testnode.WantSettled(t, before.Effect, events.OutcomeSucceeded)
	checkPermits(r, p.EffectID, 1)
	s.CheckSends(t, 2)
}

// A pending approval survives both a clean shutdown and a crash of the node, and the statement that
// the approver has to sign remains valid.
func TestPendingApprovalSurvivesRestart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	e := submitForApproval(r, "c", 2000)
	p := awaitPending(r)
	r.Stop()
	killed := r.Serve()
	killed.Kill()
	r.Start()
	again := awaitPending(r)
	if again.EffectID != e.EffectID || again.ExpiresAt != p.ExpiresAt {
		t.Fatalf("%+v", again)
	}
	waiting := submitAsync(r, "c", 2000, wire.WaitTerminal)
	if a, err := r.Approve(p); err != nil || a.State != wire.StateAdmitted {
		t.Fatal(err, testnode.FormatEffect(a))
	}
	got := testnode.Receive(t, "the retried submit", waiting)
	if got.err != nil || !got.Repeat {
		t.Fatal(got.err, testnode.FormatEffect(got.Effect))
	}
	testnode.WantSettled(t, got.Effect, events.OutcomeSucceeded)
	checkPermits(r, e.EffectID, 1)
	s.CheckSends(t, 1)
}

// When two approvers approve the same effect concurrently, only one approval is recorded. All other
// approval requests are reported as repeats.
func TestConcurrentApprovalsAreRecordedOnce(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	r.AddUserAndReload("second", events.RoleApprover)
	e := submitForApproval(r, "c", 2000)
	var first atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for _, who := range []string{"approver", "second"} {
		p := r.ListPending(who)[0]
		c, request := r.NewClient(who), r.NewSignedDecision(who, e.EffectID, p.Statement)
		for range 8 {
			group.Go(func() {
				<-begin
				a, err := c.Approve(t.Context(), request)
				switch {
				case err != nil:
					t.Error(err)
				case !a.Repeat:
					first.Add(1)
				}
			})
		}
	}
	close(begin)
	group.Wait()
	if first.Load() != 1 {
		t.Errorf("%d approvals were not repeats, want 1", first.Load())
	}
	testnode.WantSettled(t, r.AwaitOutcome(e.EffectID), events.OutcomeSucceeded)
	checkPermits(r, e.EffectID, 1)
	s.CheckSends(t, 1)
}

// submitExpiringCharge submits a charge that expires soon, and returns the effect and its pending
// approval. If the charge expires too early, which can happen on a slow machine,
// submitExpiringCharge tries again with a longer lifetime.
func submitExpiringCharge(r *testnode.Fixture, causal string) (e wire.Effect, p wire.Pending) {
	r.Helper()
	for lifetime := 1500 * time.Millisecond; ; lifetime *= 2 {
		request := testnode.NewChargeRequest("r", causal+" after "+lifetime.String(), 2000)
		request.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		e, err := r.UserClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitNone})
		if testnode.RefusalCode(err) == wire.Expired {
			continue
		}
		if err != nil {
			r.Fatal(err)
		}
		l, err := r.UserClient("approver").Pending(r.Context(), wire.PendingRequest{EffectID: e.EffectID})
		if err != nil {
			r.Fatal(err)
		}
		if len(l.Pending) == 1 {
			return e, l.Pending[0]
		}
	}
}
