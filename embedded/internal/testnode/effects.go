package testnode

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func (r *Fixture) OpenTask(id events.TaskID, cents int64) {
	r.Helper()
	MustOpenTask(r, r.UserClient("operator"), NewTaskOpenRequest(id, cents))
}

func MustOpenTask(t testing.TB, operator *client.Client, task wire.TaskOpenRequest) {
	t.Helper()
	if _, err := operator.TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
}

func NewTaskOpenRequest(id events.TaskID, cents int64) wire.TaskOpenRequest {
	return wire.TaskOpenRequest{TaskID: id, Budgets: events.Amounts{"usd_cents": cents, "effects": 1_000_000},
		Holders: []events.Actor{"main/producer"}, ExpiresAt: time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339)}
}

func NewSealedContext(run, causal string) wire.SealedContext {
	return wire.SealedContext{RunID: new(events.RunID(run)), CausalID: new(events.CausalID(causal))}
}

func NewChargeRequest(run, causal string, amount int) wire.PrepareRequest {
	return wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(fmt.Sprintf(`{"account":"a-1","amount":%d}`, amount)),
		SealedContext: NewSealedContext(run, causal)}
}

// TrySubmit submits a request as the producer. It does not retry.
func (r *Fixture) TrySubmit(request wire.PrepareRequest, wait string) (wire.Effect, error) {
	r.Helper()
	return r.UserClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wait, TimeoutMS: WaitTimeout.Milliseconds()})
}

// Submit submits a charge of 5 cents and waits for its outcome.
func (r *Fixture) Submit(run, causal string) wire.Effect {
	r.Helper()
	e, err := r.TrySubmit(NewChargeRequest(run, causal, 5), wire.WaitTerminal)
	Must(r, err)
	return e
}

// SubmitNoWait submits a charge of 5 cents and returns without waiting for its outcome.
func (r *Fixture) SubmitNoWait(run, causal string) wire.Effect {
	r.Helper()
	e, err := r.TrySubmit(NewChargeRequest(run, causal, 5), wire.WaitNone)
	Must(r, err)
	return e
}

func (r *Fixture) GetEffect(id events.EffectID) wire.Effect {
	r.Helper()
	e, err := r.UserClient("operator").Get(r.Context(), wire.GetRequest{EffectID: id})
	Must(r, err)
	return e
}

// AwaitOutcome waits until the effect is terminal or unknown.
func (r *Fixture) AwaitOutcome(id events.EffectID) wire.Effect {
	r.Helper()
	return AwaitOutcome(r, r.UserClient("operator"), id)
}

// WantUnknown fails the test unless e is in the `unknown` state with the given reason.
func WantUnknown(t testing.TB, e wire.Effect, reason events.Reason) {
	t.Helper()
	if e.State != wire.StateUnknown || e.Unknown == nil || e.Unknown.Reason != reason {
		t.Fatalf("want unknown(%s): %s", reason, FormatEffect(e))
	}
}

// WantSettled checks that e is settled with the given outcome.
func WantSettled(t testing.TB, e wire.Effect, outcome events.Outcome) {
	t.Helper()
	if e.State != wire.StateSettled || e.Outcome != outcome {
		t.Fatalf("want settled(%s): %s", outcome, FormatEffect(e))
	}
}

func FormatEffect(e wire.Effect) string { return string(events.CanonicalOf(e)) }

// CheckBudget checks that the `usd_cents` budget of the "shop" task has the given reserved, spent
// and unknown amounts.
func (r *Fixture) CheckBudget(reserved, spent, unknown int64) {
	r.Helper()
	b := r.GetTask("shop").Budgets["usd_cents"]
	if b.Reserved != reserved || b.Spent != spent || b.Unknown != unknown || b.Available != b.Max-reserved-spent {
		r.Fatalf("%+v, want reserved %d, spent %d, unknown %d", b, reserved, spent, unknown)
	}
}

// GetTask returns the task with the given ID. The result reflects every entry that is currently in
// the log.
func (r *Fixture) GetTask(id events.TaskID) wire.Task {
	r.Helper()
	task, err := r.UserClient("operator").TaskGet(r.Context(), wire.TaskGetRequest{TaskID: id, MinPosition: fmt.Sprint(r.LastSeq())})
	Must(r, err)
	return task
}

func (r *Fixture) Status() wire.Status {
	r.Helper()
	s, err := r.UserClient("auditor").Status(r.Context())
	Must(r, err)
	return s
}

// RefusalCode returns the code of a refusal, or "" if err is not a refusal.
func RefusalCode(err error) wire.Code {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code
	}
	return ""
}

// WantRefusal checks that err is a refusal with the given code.
func WantRefusal(t testing.TB, err error, code wire.Code) {
	t.Helper()
	if RefusalCode(err) != code {
		t.Fatalf("%v, want %s", err, code)
	}
}

// AwaitHeldEffects waits until the node's status shows that n admitted effects are being held back
// for the given reason.
func (r *Fixture) AwaitHeldEffects(by wire.HeldBy, n int) {
	r.Helper()
	Eventually(r, fmt.Sprintf("%d effects are held by %s", n, by), func() bool {
		return slices.ContainsFunc(r.Status().Held, func(h wire.Held) bool { return h.HeldBy == by && h.Effects == int64(n) })
	})
}

// ConclusiveNotFoundEdit is a contract edit that makes a "not found" response conclusive, after a
// settling window of one millisecond.
const ConclusiveNotFoundEdit = "reconcile:\n  not_found_is_conclusive: true\n  settling_window: 1ms\n"

// ProtectedPayloadEdits changes the charge contract so that its payload is protected. The "account"
// field is exposed, but the "note" field stays hidden.
var ProtectedPayloadEdits = []string{"exposes: [account, amount]\npayload: plain", "exposes: [account]\npayload: protected"}

const ProtectedNote = "pay the ransom quietly"

// NewProtectedCharge returns a charge with a note that must stay hidden.
func NewProtectedCharge(run, causal string) wire.PrepareRequest {
	r := NewChargeRequest(run, causal, 5)
	r.Payload = events.Raw(`{"account":"a-1","amount":5,"note":"` + ProtectedNote + `"}`)
	return r
}

func (r *Fixture) SubmitProtectedCharge(run, causal string) (wire.Effect, error) {
	r.Helper()
	return r.TrySubmit(NewProtectedCharge(run, causal), wire.WaitTerminal)
}

// MustAudit audits the entries as the `verify` command does, and fails the test if the audit finds
// a problem.
func MustAudit(t testing.TB, entries []events.Stored) audit.Report {
	t.Helper()
	a := audit.New()
	for _, e := range entries {
		a.Entry(e)
	}
	r := a.Report()
	if r.First != nil {
		t.Fatalf("%+v", *r.First)
	}
	return r
}

func NewReplacement(of wire.Effect, amount int) wire.SubmitRequest {
	return wire.SubmitRequest{PrepareRequest: NewChargeRequest("run", "pay", amount), Replaces: of.EffectID,
		Wait: wire.WaitTerminal, TimeoutMS: WaitTimeout.Milliseconds()}
}
