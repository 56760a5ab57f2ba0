package effecttest

import (
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// alterStatement returns the statement with one field changed, or removed if value is nil.
func alterStatement(t testing.TB, text, member string, value any) string {
	t.Helper()
	var m map[string]any
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		t.Fatal(err)
	}
	m[member] = value
	if value == nil {
		delete(m, member)
	}
	changed := string(events.CanonicalOf(m))
	if changed == text {
		t.Fatalf("%s is not altered", member)
	}
	return changed
}

// An approval is valid only if a registered approver has signed the effect's exact binding
// (specification section 11). Every forged approval is refused, and nothing is written to the log.
func TestForgedApprovalsAreRefused(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	r.AddUserAndReload("second", events.RoleApprover)
	victim, decoy := submitForApproval(r, "victim", 2000), submitForApproval(r, "decoy", 2000)
	items := map[events.EffectID]wire.Pending{}
	for _, p := range r.ListPending("approver") {
		items[p.EffectID] = p
	}
	p, id := items[victim.EffectID], victim.EffectID
	good := r.NewSignedDecision("approver", id, p.Statement)
	with := func(change func(*wire.ApprovalRequest)) wire.ApprovalRequest { f := good; change(&f); return f }

	forged := map[string]wire.ApprovalRequest{
		"signed by the producer":                       r.NewSignedDecision("producer", id, p.Statement),
		"producer's signature with the approver's key": with(func(f *wire.ApprovalRequest) { f.Signature = r.Sign("producer", p.Statement).Signature }),
		"signed by the operator":                       r.NewSignedDecision("operator", id, p.Statement),
		"signed by another approver":                   r.NewSignedDecision("second", id, p.Statement),
		"another effect's statement":                   r.NewSignedDecision("approver", id, items[decoy.EffectID].Statement),
		"for another effect":                           with(func(f *wire.ApprovalRequest) { f.EffectID = decoy.EffectID }),
		"the statement of a denial":                    r.NewSignedDecision("approver", id, p.DenyStatement),
		"the signature of the denial":                  with(func(f *wire.ApprovalRequest) { f.Signature = r.Sign("approver", p.DenyStatement).Signature }),
		"no signature":                                 with(func(f *wire.ApprovalRequest) { f.Signature = "" }),
		"a signature of zeros":                         with(func(f *wire.ApprovalRequest) { f.Signature = base64.StdEncoding.EncodeToString(make([]byte, 64)) }),
		"another spelling of the signature":            with(func(f *wire.ApprovalRequest) { f.Signature = strings.TrimRight(f.Signature, "=") }),
		"no statement":                                 with(func(f *wire.ApprovalRequest) { f.Statement = "" }),
		"no key":                                       with(func(f *wire.ApprovalRequest) { f.PublicKey = "" }),
		"the binding's digest as a statement":          r.NewSignedDecision("approver", id, string(victim.BindingDigest)),
		"not canonical":                                r.NewSignedDecision("approver", id, " "+p.Statement),
		"altered after it was signed": with(func(f *wire.ApprovalRequest) {
			f.Statement = alterStatement(t, p.Statement, "max_cost", map[string]int{"usd_cents": 1})
		}),
		"additional member": r.NewSignedDecision("approver", id, alterStatement(t, p.Statement, "note", "and more")),
	}
	later := events.InstantOf(time.Now().Add(time.Hour))
	for member, value := range map[string]any{
		"v": 2, "ledger_id": "01JNB8QZ2M6T7W6Q3Z5X9K4C1D", "effect_id": decoy.EffectID, "binding_digest": decoy.BindingDigest, "operation": "refund",
		"resource": "account/b", "max_cost": map[string]int{"usd_cents": 2001}, "expires_at": later, "decision": "Approve", "approver": "main/second", "issued_at": later,
	} {
		forged["another "+member] = r.NewSignedDecision("approver", id, alterStatement(t, p.Statement, member, value))
		forged["without "+member] = r.NewSignedDecision("approver", id, alterStatement(t, p.Statement, member, nil))
	}
	for name, at := range map[string]time.Time{"dated before the effect": victim.CreatedAt.Time().Add(-2 * time.Minute), "dated 1970": time.Unix(1, 0)} {
		forged[name] = r.NewSignedDecision("approver", id, alterStatement(t, p.Statement, "issued_at", events.InstantOf(at)))
	}
	other := testnode.Start(t, s) // same approver name, different key
	forged["signed by the approver of another ledger"] = other.NewSignedDecision("approver", id, p.Statement)
	seq := r.LastSeq()
	for name, f := range forged {
		if e, err := r.UserClient("approver").Approve(t.Context(), f); testnode.RefusalCode(err) != wire.ApprovalInvalid {
			t.Errorf("%s: Approve = %v, %s; want approval_invalid", name, err, testnode.FormatEffect(e))
		}
		if name == "the statement of a denial" || name == "the signature of the denial" {
			continue
		}
		if e, err := r.UserClient("approver").Deny(t.Context(), f); testnode.RefusalCode(err) != wire.ApprovalInvalid {
			t.Errorf("deny, %s: %v %s", name, err, testnode.FormatEffect(e))
		}
	}
	for _, who := range []string{"producer", "operator", "auditor"} {
		if _, err := r.NewClient(who).Approve(t.Context(), good); !errors.Is(err, client.ErrDenied) {
			t.Errorf("approved by the %s: %v", who, err)
		}
	}
	if r.LastSeq() != seq {
		t.Error("a forgery is in the log")
	}
	if e, err := r.Approve(p); err != nil || e.State != wire.StateAdmitted {
		t.Fatalf("genuine approval = %v, %s; want the effect admitted", err, testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, r.AwaitOutcome(id), events.OutcomeSucceeded)
	if e := r.GetEffect(decoy.EffectID); e.State != wire.StatePrepared {
		t.Errorf("other effect = %s, want it still waiting", testnode.FormatEffect(e))
	}
	checkPermits(r, id, 1)
	s.CheckSends(t, 1)
}

// A producer cannot get an effect approved by including an approval in its request, either inside
// or outside the payload.
func TestApprovalInRequestHasNoEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	p := getPendingApproval(r, submitForApproval(r, "first", 2000))
	good := r.NewSignedDecision("approver", p.EffectID, p.Statement)
	note := events.CanonicalOf(map[string]any{"account": "a-1", "amount": 2000, "note": string(events.CanonicalOf(good))})
	request := testnode.NewChargeRequest("r", "second", 2000)
	request.Payload = note
	e, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitNone})
	if err != nil || e.State != wire.StatePrepared {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	type claiming struct {
		wire.SubmitRequest
		Statement string `json:"statement"`
	}
	_, err = client.Call[claiming, wire.Effect](t.Context(), r.UserClient("producer"), wire.EffectSubmit,
		claiming{wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "third", 2000), Wait: wire.WaitNone}, p.Statement})
	testnode.WantRefusal(t, err, wire.InvalidRequest)
	// Approving the first effect does not approve its duplicate.
	if _, err := r.Approve(p); err != nil {
		t.Fatal(err)
	}
	e = r.GetEffect(e.EffectID)
	if e.State != wire.StatePrepared {
		t.Fatal(testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, r.AwaitOutcome(p.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
}

// An attempt to approve an effect that has already been denied, withdrawn or revoked, or that has
// expired, returns the effect's outcome. So does replaying an earlier approval.
func TestLateApprovalReturnsOutcome(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	for _, c := range []struct {
		name   string
		end    func(wire.Pending) error
		code   wire.Code
		reason events.Reason
		permit wire.PermitState
	}{
		{"denied", func(p wire.Pending) error { _, err := deny(r, p); return err }, wire.PolicyDenied, events.ReasonApprovalDenied, wire.PermitRefused},
		{"withdrawn", func(p wire.Pending) error { return withdraw(r, p) }, wire.Revoked, events.ReasonWithdrawn, wire.PermitRefused},
		{"revoked", func(p wire.Pending) error {
			_, err := r.UserClient("operator").Revoke(t.Context(), wire.EffectReasonRequest{EffectID: p.EffectID})
			return err
		}, wire.Revoked, events.ReasonRevoked, wire.PermitRefused},
		{"approved and withdrawn", func(p wire.Pending) error {
			_, err := r.Approve(p)
			return errors.Join(err, withdraw(r, p))
		}, wire.Revoked, events.ReasonWithdrawn, wire.PermitRevoked},
	} {
		e, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", c.name, 2000))
		if err != nil {
			t.Fatal(err)
		}
		p := getPendingApproval(r, e)
		if err := c.end(p); err != nil {
			t.Fatalf("%s: ending the effect failed: %v", c.name, err)
		}
		checkRefusedEffectReplies(r, c.name, p, c.code, c.reason, c.permit)
	}
	_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "denied", 2000)})
	testnode.WantRefusal(t, err, wire.PolicyDenied)
	_, err = r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "withdrawn", 2000), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.WantRefusal(t, err, wire.Revoked)
	e, p := submitExpiringCharge(r, "expired")
	testnode.Eventually(t, "it shows as expired", func() bool { return r.GetEffect(e.EffectID).State == wire.StateRefused })
	checkRefusedEffectReplies(r, string(e.CausalID), p, wire.Expired, events.ReasonExpired, wire.PermitExpired)
	if l := r.ListPending("approver"); len(l) != 0 {
		t.Errorf("%d effects are still pending", len(l))
	}
	// A producer that is waiting for the approval gets the refusal too.
	waiting := submitAsync(r, "said no", 2000, wire.WaitTerminal)
	if _, err := deny(r, awaitPending(r)); err != nil {
		t.Fatal(err)
	}
	got := testnode.Receive(t, "the waiting submit", waiting)
	testnode.WantRefusal(t, got.err, wire.PolicyDenied)
	// The only permit belongs to the effect that was approved and then withdrawn.
	checkPermits(r, "", 1)
	s.CheckSends(t, 0)
}

// checkRefusedEffectReplies tries to approve, read, admit and deny an effect that has already been
// refused, and checks each reply.
func checkRefusedEffectReplies(r *testnode.Fixture, name string, p wire.Pending, code wire.Code, reason events.Reason, permit wire.PermitState) {
	r.Helper()
	_, err := r.Approve(p)
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != code || refusal.Effect == nil || refusal.Effect.Reason != reason {
		r.Errorf("%s: approved: %v", name, err)
	}
	if e := r.GetEffect(p.EffectID); e.State != wire.StateRefused || e.Reason != reason || e.Permit.State != permit {
		r.Errorf("%s: %s", name, testnode.FormatEffect(e))
	}
	get := wire.GetRequest{RunID: "r", CausalID: events.CausalID(name), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	if e, err := r.UserClient("producer").Get(r.Context(), get); err != nil || e.EffectID != p.EffectID || e.Reason != reason || e.Permit.State != permit {
		r.Errorf("%s: read by the producer: %v %s", name, err, testnode.FormatEffect(e))
	}
	_, err = r.UserClient("producer").Admit(r.Context(), wire.AdmitRequest{EffectID: p.EffectID, BindingDigest: parseBindingDigest(r, p), SealedContext: testnode.NewSealedContext("r", name)})
	if testnode.RefusalCode(err) != code {
		r.Errorf("%s: admitted: %v", name, err)
	}
	if e, err := deny(r, p); reason == events.ReasonApprovalDenied && (err != nil || !e.Repeat) || reason != events.ReasonApprovalDenied && testnode.RefusalCode(err) != code {
		r.Errorf("%s: denied: %v", name, err)
	}
}

// parseBindingDigest returns the binding digest in a pending approval's statement.
func parseBindingDigest(t testing.TB, p wire.Pending) events.Digest {
	t.Helper()
	s, err := policy.ParseStatement(p.Statement)
	if err != nil {
		t.Fatal(err)
	}
	return s.BindingDigest
}

func withdraw(r *testnode.Fixture, p wire.Pending) error {
	r.Helper()
	_, err := r.UserClient("producer").Withdraw(r.Context(), wire.EffectReasonRequest{EffectID: p.EffectID})
	return err
}

// getPendingApproval returns the pending approval for e.
func getPendingApproval(r *testnode.Fixture, e wire.Effect) wire.Pending {
	r.Helper()
	l, err := r.UserClient("approver").Pending(r.Context(), wire.PendingRequest{EffectID: e.EffectID})
	if err != nil || len(l.Pending) != 1 || l.Pending[0].EffectID != e.EffectID {
		r.Fatalf("%v: %+v", err, l)
	}
	return l.Pending[0]
}

// A user cannot approve their own effect, even after becoming an approver. An approver who belongs
// to another tenant cannot even see the effect.
func TestOwnOrForeignEffectCannotBeApproved(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	p := getPendingApproval(r, submitForApproval(r, "c", 2000))
	h := r.OpenHome()
	_, key, err := h.AddUser(home.NewUser{Tenant: "other", Principal: "judge", Role: events.RoleApprover})
	if err != nil {
		t.Fatal(err)
	}
	users, err := h.Users()
	for i := range users {
		if users[i].Principal == "producer" {
			users[i].Role = events.RoleApprover
		}
	}
	if err == nil {
		err = h.SetUsers(users)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.Reload()

	statement := alterStatement(t, p.Statement, "approver", "main/producer")
	_, err = r.NewClient("producer").Approve(t.Context(), r.NewSignedDecision("producer", p.EffectID, statement))
	testnode.WantRefusal(t, err, wire.SelfApproval)
	_, err = r.NewClient("producer").Deny(t.Context(), r.NewSignedDecision("producer", p.EffectID, alterStatement(t, p.DenyStatement, "approver", "main/producer")))
	testnode.WantRefusal(t, err, wire.SelfApproval)
	if l := r.ListPending("producer"); len(l) != 0 {
		t.Errorf("the user's own effect is listed: %+v", l)
	}
	judge, err := client.Dial(r.Node.Ready().NATSURL, key, "other", "judge")
	if err != nil {
		t.Fatal(err)
	}
	defer judge.Close()
	if l, err := judge.Pending(t.Context(), wire.PendingRequest{}); err != nil || len(l.Pending) != 0 {
		t.Errorf("%v: %+v", err, l)
	}
	_, err = judge.Approve(t.Context(), r.NewSignedDecision("approver", p.EffectID, p.Statement))
	testnode.WantRefusal(t, err, wire.UnknownEffect)
	if e, err := r.Approve(p); err != nil || e.State != wire.StateAdmitted {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, r.AwaitOutcome(p.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
}

// Paging through many pending approvals returns all of them.
func TestPagingReturnsAllPendingApprovals(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	const many = 600
	for i := range many {
		submitForApproval(r, fmt.Sprint(i), 2000)
	}
	seen, request := map[events.EffectID]bool{}, wire.PendingRequest{}
	for n := 0; n == 0 || request.Cursor != ""; n++ {
		l, err := r.UserClient("approver").Pending(t.Context(), request)
		if err != nil || len(l.Pending) == 0 || l.Position.IsZero() {
			t.Fatal(n, err, len(l.Pending))
		}
		for _, p := range l.Pending {
			seen[p.EffectID] = true
		}
		request.Cursor = l.Cursor
	}
	if len(seen) != many {
		t.Errorf("%d of %d", len(seen), many)
	}
}
