package embedded_test

import (
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// largeChargePolicy lets any user commit a charge of up to $10.00, and requires approval for larger
// charges.
const largeChargePolicy = `
permit (principal, action in [Action::"commit", Action::"request_approval"], resource);
@id("large") @reason("more than 10.00")
forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };
permit (principal, action in [Action::"observe", Action::"reconcile"], resource);
`

// newApprovalFixture returns a running ledger on which charges above 10.00 need approval. The task
// "shop" has the given budget in cents.
func newApprovalFixture(t testing.TB, s *fakePaymentService, cents int64) *fixture {
	t.Helper()
	r := newFixture(t, s)
	r.writeFile("policy.cedar", largeChargePolicy)
	r.start()
	r.openTask("shop", cents)
	return r
}

// submitResult is the result of an asynchronous submit.
type submitResult struct {
	wire.Effect
	err error
}

// submitAsync submits a charge in a goroutine, and returns a channel for the result.
func (r *fixture) submitAsync(causal string, amount int, wait string) <-chan submitResult {
	r.Helper()
	p, out := r.newClient("producer"), make(chan submitResult, 1)
	go func() {
		e, err := p.Submit(r.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", causal, amount), Wait: wait, TimeoutMS: waitTimeout.Milliseconds()})
		out <- submitResult{e, err}
	}()
	return out
}

// submitForApproval submits a charge that needs approval, and returns without waiting for a
// decision.
func (r *fixture) submitForApproval(causal string, amount int) wire.Effect {
	r.Helper()
	e, err := r.trySubmit(newChargeRequest("r", causal, amount), wire.WaitNone)
	if err != nil || e.State != wire.StatePrepared || e.Permit.State != wire.PermitPendingState {
		r.Fatal(err, formatEffect(e))
	}
	return e
}

func (r *fixture) listPending(who string) []wire.Pending {
	r.Helper()
	l, err := r.userClient(who).Pending(r.Context(), wire.PendingRequest{})
	if err != nil {
		r.Fatal(err)
	}
	return l.Pending
}

// awaitPending waits until exactly one effect is pending approval, and returns it.
func (r *fixture) awaitPending() (p wire.Pending) {
	r.Helper()
	eventually(r, "one effect waits for approval", func() bool {
		l := r.listPending("approver")
		if len(l) == 1 {
			p = l[0]
		}
		return len(l) == 1
	})
	return p
}

// sign signs text with a user's key.
func (r *fixture) sign(who, text string) policy.Signed {
	r.Helper()
	seed, err := os.ReadFile(filepath.Join(r.dir, "keys", who+".nk"))
	if err != nil {
		r.Fatal(err)
	}
	signed, err := policy.Sign(seed, text)
	if err != nil {
		r.Fatal(err)
	}
	return signed
}

// newSignedDecision returns a request to approve or deny an effect. The request contains the
// statement `text`, signed by the user `who`.
func (r *fixture) newSignedDecision(who string, id events.EffectID, text string) wire.ApprovalRequest {
	r.Helper()
	s := r.sign(who, text)
	return wire.ApprovalRequest{EffectID: id, Statement: s.Statement, Signature: s.Signature, PublicKey: s.PublicKey}
}

func (r *fixture) approve(p wire.Pending) (wire.Effect, error) {
	r.Helper()
	return r.userClient("approver").Approve(r.Context(), r.newSignedDecision("approver", p.EffectID, p.Statement))
}

func (r *fixture) deny(p wire.Pending) (wire.Effect, error) {
	r.Helper()
	return r.userClient("approver").Deny(r.Context(), r.newSignedDecision("approver", p.EffectID, p.DenyStatement))
}

// checkPermits checks that the log contains the expected number of permits for an effect, and that
// the log passes verification.
func (r *fixture) checkPermits(id events.EffectID, permits int) {
	r.Helper()
	entries := readAll(r, r.attachLog())
	foldAndCheck(r, entries)
	if n := countEvents(entries, events.TypePermitted, id); n != permits {
		r.Fatalf("%d permits in the log, want %d", n, permits)
	}
	r.verify(entries)
}

// A charge below the limit does not require approval. A charge above the limit waits for approval,
// and is then admitted in the same log entry that records the approval. If an agent retries the
// request, the retry waits for the same effect (specification section 11).
func TestApprovalAdmitsWaitingEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newApprovalFixture(t, s, 100_000)
	wantSettled(t, r.submit("r", "small"), events.OutcomeSucceeded)
	var waiting [4]<-chan submitResult
	for i := range waiting {
		waiting[i] = r.submitAsync("large", 1001, wire.WaitTerminal)
	}
	p := r.awaitPending()
	if p.Reason != "more than 10.00" || p.Budget["usd_cents"] != (wire.BudgetChange{Before: 99_995, After: 98_994}) {
		t.Fatalf("pending approval = %+v, want the policy's reason and the budget before and after", p)
	}
	_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "large", 1001), TimeoutMS: 1})
	wantRefusal(t, err, wire.WaitTimeout)
	s.checkSends(t, 1)
	e, err := r.approve(p)
	if err != nil || e.State != wire.StateAdmitted || e.Receipt == nil || e.Repeat || e.AdmitError != nil ||
		e.Permit.State != wire.PermitConsumed || e.Permit.Approver != "main/approver" || e.Permit.Kind != events.AuthorizationApproval {
		t.Fatalf("Approve = %v, %s; want the effect admitted with a consumed permit from main/approver", err, formatEffect(e))
	}
	repeats := 0
	for _, w := range waiting {
		got := receive(t, "a waiting submit", w)
		if got.err != nil || got.EffectID != p.EffectID {
			t.Fatalf("the waiting caller got %v, %s; want the approved effect", got.err, formatEffect(got.Effect))
		}
		wantSettled(t, got.Effect, events.OutcomeSucceeded)
		if got.Repeat {
			repeats++
		}
	}
	if repeats != 3 {
		t.Errorf("%d repeats of 4 requests", repeats)
	}
	again, err := r.approve(p) // simulate a double click
	if err != nil || !again.Repeat || again.State != wire.StateSettled {
		t.Fatalf("second Approve = %v, %s; want a repeat of the settled effect", err, formatEffect(again))
	}
	entries := readAll(t, r.attachLog())
	for _, entry := range entries {
		if n := countEvents([]events.Stored{entry}, events.TypePermitted, p.EffectID); n == 1 && countEvents([]events.Stored{entry}, events.TypeAdmitted, p.EffectID) != 1 {
			t.Error("permitted and admitted are not in one entry")
		}
	}
	if len(r.listPending("approver")) != 0 {
		t.Error("the effect is still pending")
	}
	r.checkPermits(p.EffectID, 1)
	s.checkSends(t, 2)
}

// An approval issues the permit even if the effect cannot be admitted because the budget is
// insufficient. Until the producer admits the effect, the admission error is reported to the
// approver, to the waiting producer and to anyone who reads the effect later (specification
// sections 7, 11).
func TestApprovalIssuesPermitWithoutBudget(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newApprovalFixture(t, s, 2000)
	waiting := r.submitAsync("large", 1500, wire.WaitTerminal)
	p := r.awaitPending()
	arrived, unblock := make(chan struct{}, 2), make(chan struct{})
	s.setHandler(func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		select {
		case <-unblock:
		case <-r.Context().Done():
		}
		w.WriteHeader(http.StatusPaymentRequired)
	})
	held := r.submitAsync("small", 600, wire.WaitTerminal) // reserves part of the budget
	receive(t, "the other send", arrived)
	if b := r.awaitPending().Budget["usd_cents"]; b != (wire.BudgetChange{Before: 1400, After: -100}) {
		t.Errorf("budget %+v", b)
	}
	missing := func(e wire.Effect, err error) {
		t.Helper()
		if err != nil || e.EffectID != p.EffectID || e.State != wire.StatePermitted || e.Permit.State != wire.PermitIssued ||
			e.AdmitError == nil || e.AdmitError.Code != wire.BudgetExceeded || e.AdmitError.Message == "" {
			t.Fatal(err, formatEffect(e))
		}
	}
	missing(r.approve(p))
	got := receive(t, "the waiting submit", waiting)
	missing(got.Effect, got.err)
	get := wire.GetRequest{EffectID: p.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}
	missing(r.userClient("producer").Get(t.Context(), get))
	missing(r.approve(p)) // repeating the approval does not retry the admission
	_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "large", 1500)})
	wantRefusal(t, err, wire.BudgetExceeded)

	close(unblock)
	if h := receive(t, "the other charge", held); h.err != nil || h.Outcome != events.OutcomeFailed {
		t.Fatal(h.err, formatEffect(h.Effect))
	}
	r.restart()
	// The effect is not admitted automatically, even though the budget now allows it.
	missing(r.userClient("producer").Get(t.Context(), get))
	e, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "large", 1500), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || e.AdmitError != nil || e.State != wire.StateSettled {
		t.Fatal(err, formatEffect(e))
	}
	r.checkPermits(p.EffectID, 1)
	s.checkSends(t, 2)
}

// If an effect was created by a prepare request, approving it does not admit it. A submit request
// does, whether it arrives before or after the approval.
func TestSubmitAdmitsPreparedEffectAfterApproval(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newApprovalFixture(t, s, 100_000)
	if _, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "after", 2000)); err != nil {
		t.Fatal(err)
	}
	if e, err := r.approve(r.awaitPending()); err != nil || e.State != wire.StatePermitted || e.AdmitError != nil {
		t.Fatal(err, formatEffect(e))
	}
	after := receive(t, "the later submit", r.submitAsync("after", 2000, wire.WaitTerminal))

	if _, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "before", 2000)); err != nil {
		t.Fatal(err)
	}
	p := r.awaitPending()
	eventually(t, "no request is in flight", func() bool { return r.inFlightCount() == 0 })
	waiting := r.submitAsync("before", 2000, wire.WaitTerminal)
	eventually(t, "the submit has arrived", func() bool { return r.inFlightCount() == 1 })
	// The two requests can share a log entry, and this reply then shows the admission.
	if e, err := r.approve(p); err != nil || e.AdmitError != nil {
		t.Fatal(err, formatEffect(e))
	}
	before := receive(t, "the waiting submit", waiting)

	if after.err != nil || before.err != nil {
		t.Fatal(after.err, before.err)
	}
	wantSettled(t, after.Effect, events.OutcomeSucceeded)
	wantSettled(t, before.Effect, events.OutcomeSucceeded)
	r.checkPermits(p.EffectID, 1)
	s.checkSends(t, 2)
}

// A pending approval survives both a clean shutdown and a crash of the node, and the statement that
// the approver has to sign remains valid.
func TestPendingApprovalSurvivesRestart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := newApprovalFixture(t, s, 100_000)
	e := r.submitForApproval("c", 2000)
	p := r.awaitPending()
	r.stop()
	killed := r.serve()
	killed.kill()
	r.start()
	again := r.awaitPending()
	if again.EffectID != e.EffectID || again.ExpiresAt != p.ExpiresAt {
		t.Fatalf("%+v", again)
	}
	waiting := r.submitAsync("c", 2000, wire.WaitTerminal)
	if a, err := r.approve(p); err != nil || a.State != wire.StateAdmitted {
		t.Fatal(err, formatEffect(a))
	}
	got := receive(t, "the retried submit", waiting)
	if got.err != nil || !got.Repeat {
		t.Fatal(got.err, formatEffect(got.Effect))
	}
	wantSettled(t, got.Effect, events.OutcomeSucceeded)
	r.checkPermits(e.EffectID, 1)
	s.checkSends(t, 1)
}

// When two approvers approve the same effect concurrently, only one approval is recorded. All other
// approval requests are reported as repeats.
func TestConcurrentApprovalsAreRecordedOnce(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newApprovalFixture(t, s, 100_000)
	r.addUserAndReload("second", events.RoleApprover)
	e := r.submitForApproval("c", 2000)
	var first atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for _, who := range []string{"approver", "second"} {
		p := r.listPending(who)[0]
		c, request := r.newClient(who), r.newSignedDecision(who, e.EffectID, p.Statement)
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
	wantSettled(t, r.awaitOutcome(e.EffectID), events.OutcomeSucceeded)
	r.checkPermits(e.EffectID, 1)
	s.checkSends(t, 1)
}

// addUserAndReload adds a user and reloads the running node.
func (r *fixture) addUserAndReload(name events.Principal, role events.Role) {
	r.Helper()
	r.addUser(name, role)
	if err := r.node.Reload(r.Context()); err != nil {
		r.Fatal(err)
	}
}

// submitExpiringCharge submits a charge that expires soon, and returns the effect and its pending
// approval. If the charge expires too early, which can happen on a slow machine,
// submitExpiringCharge tries again with a longer lifetime.
func (r *fixture) submitExpiringCharge(causal string) (e wire.Effect, p wire.Pending) {
	r.Helper()
	for lifetime := 1500 * time.Millisecond; ; lifetime *= 2 {
		request := newChargeRequest("r", causal+" after "+lifetime.String(), 2000)
		request.ExpiresAt = time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		e, err := r.userClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitNone})
		if refusalCode(err) == wire.Expired {
			continue
		}
		if err != nil {
			r.Fatal(err)
		}
		l, err := r.userClient("approver").Pending(r.Context(), wire.PendingRequest{EffectID: e.EffectID})
		if err != nil {
			r.Fatal(err)
		}
		if len(l.Pending) == 1 {
			return e, l.Pending[0]
		}
	}
}
