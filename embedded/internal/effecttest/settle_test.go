package effecttest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// operatorEvidence is the sample evidence that the operator provides when settling an effect in
// these tests.
var operatorEvidence = events.CanonicalOf(map[string]any{"who": "main/operator", "source": "the bank's statement", "reference": "2026-03/17"})

// buildSettlementStatement returns the settlement statement for an effect. If `change` is not nil,
// it is applied to the statement first.
func buildSettlementStatement(r *testnode.Fixture, e wire.Effect, outcome events.Outcome, change func(*policy.Settlement)) string {
	r.Helper()
	s := policy.Settlement{V: events.Format, LedgerID: r.OpenHome().LedgerID(), EffectID: e.EffectID, BindingDigest: e.BindingDigest, Outcome: outcome,
		EvidenceSHA256: events.DigestBytes(operatorEvidence), Operator: "main/operator", IssuedAt: events.InstantOf(time.Now())}
	if change != nil {
		change(&s)
	}
	return s.Text()
}

// signAsUser signs text with the given user's key from the data directory.
func signAsUser(r *testnode.Fixture, who, text string) policy.Signed {
	r.Helper()
	seed, err := os.ReadFile(filepath.Join(r.Dir, "keys", who+".nk"))
	if err != nil {
		r.Fatal(err)
	}
	signed, err := policy.Sign([]byte(strings.TrimSpace(string(seed))), text)
	if err != nil {
		r.Fatal(err)
	}
	return signed
}

func settle(r *testnode.Fixture, id events.EffectID, outcome events.Outcome, s policy.Signed) (wire.Effect, error) {
	return r.UserClient("operator").Settle(r.Context(), wire.SettleRequest{EffectID: id, Outcome: outcome, Evidence: operatorEvidence,
		Statement: s.Statement, Signature: s.Signature, PublicKey: s.PublicKey})
}

// An operator can settle an unknown effect with evidence. Settling it as no_effect also requires a
// signature (specification section 9).
func TestOperatorCanSettleUnknownEffect(t *testing.T) {
	t.Parallel()
	for outcome, spent := range map[events.Outcome]int64{events.OutcomeSucceeded: 5, events.OutcomeFailed: 5, events.OutcomePartial: 5, events.OutcomeNoEffect: 0} {
		t.Run(string(outcome), func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			s.SetHandler(testnode.DropConnection)
			r := testnode.Start(t, s)
			e := r.Submit("r", "c")
			testnode.WantUnknown(t, e, events.ReasonResponseLost)
			signed := policy.Signed{}
			if outcome == events.OutcomeNoEffect {
				_, err := settle(r, e.EffectID, outcome, signed)
				testnode.WantRefusal(t, err, wire.ApprovalInvalid)
				signed = signAsUser(r, "operator", buildSettlementStatement(r, e, outcome, nil))
			}
			for _, repeat := range []bool{false, true} {
				settled, err := settle(r, e.EffectID, outcome, signed)
				if err != nil {
					t.Fatal(err)
				}
				testnode.WantSettled(t, settled, outcome)
				if settled.Reason != events.ReasonOperatorEstablished || settled.Repeat != repeat || settled.Evidence.Source != "operator" ||
					settled.Evidence.Who != "main/operator" || string(settled.Evidence.Named) != string(operatorEvidence) {
					t.Fatalf("effect = %s, want it settled with the operator's evidence and repeat = %t", testnode.FormatEffect(settled), repeat)
				}
			}
			r.CheckBudget(0, spent, 0)
			other := events.OutcomeFailed
			if outcome == other {
				other = events.OutcomeSucceeded
			}
			_, err := settle(r, e.EffectID, other, policy.Signed{})
			testnode.WantRefusal(t, err, wire.IllegalTransition)
			s.CheckSends(t, 1)
			testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
		})
	}
}

// A settlement's signature is accepted only if it comes from the operator who is settling the
// effect, and covers exactly the expected statement.
func TestSettlementRequiresValidSignature(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	no := events.OutcomeNoEffect
	good := signAsUser(r, "operator", buildSettlementStatement(r, e, no, nil))
	altered := good
	altered.Statement = buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.IssuedAt++ })
	stolen := good
	stolen.PublicKey = signAsUser(r, "approver", "x").PublicKey
	for name, signed := range map[string]policy.Signed{
		"no signature":     {Statement: good.Statement, PublicKey: good.PublicKey},
		"altered":          altered,
		"another's key":    signAsUser(r, "producer", buildSettlementStatement(r, e, no, nil)),
		"key exchanged":    stolen,
		"another effect":   signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.EffectID = "01ARZ3NDEKTSV4RRFFQ69G5FAV" })),
		"another ledger":   signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.LedgerID = "01ARZ3NDEKTSV4RRFFQ69G5FAV" })),
		"another binding":  signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.BindingDigest = events.ZeroDigest })),
		"another outcome":  signAsUser(r, "operator", buildSettlementStatement(r, e, events.OutcomeSucceeded, nil)),
		"another document": signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.EvidenceSHA256 = events.ZeroDigest })),
		"another operator": signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.Operator = "main/other" })),
		"from the future":  signAsUser(r, "operator", buildSettlementStatement(r, e, no, func(s *policy.Settlement) { s.IssuedAt = s.IssuedAt.Add(time.Hour) })),
		"not canonical":    signAsUser(r, "operator", " "+good.Statement),
	} {
		if _, err := settle(r, e.EffectID, no, signed); testnode.RefusalCode(err) != wire.ApprovalInvalid {
			t.Errorf("%s: error = %v, want approval_invalid", name, err)
		}
	}
	testnode.WantUnknown(t, r.GetEffect(e.EffectID), events.ReasonResponseLost)
	r.CheckBudget(5, 0, 5)
	if _, err := settle(r, e.EffectID, no, good); err != nil {
		t.Fatal(err)
	}
	r.CheckBudget(0, 0, 0)
}

// An operator can settle only an unknown effect, and only with a valid outcome and evidence.
func TestInvalidSettlementsAreRefused(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	done := r.Submit("r", "done")
	_, err := settle(r, done.EffectID, events.OutcomeFailed, policy.Signed{})
	testnode.WantRefusal(t, err, wire.IllegalTransition)
	_, err = settle(r, "01ARZ3NDEKTSV4RRFFQ69G5FAV", events.OutcomeFailed, policy.Signed{})
	testnode.WantRefusal(t, err, wire.UnknownEffect)
	s.SetHandler(testnode.DropConnection)
	e := r.Submit("r", "lost")
	o := r.UserClient("operator")
	for name, bad := range map[string]wire.SettleRequest{
		"no outcome":      {EffectID: e.EffectID, Evidence: operatorEvidence},
		"no evidence":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw("{}")},
		"no document":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw(`"trust me"`)},
		"not strings":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw(`{"source":1}`)},
		"unknown outcome": {EffectID: e.EffectID, Outcome: "unknown", Evidence: operatorEvidence},
	} {
		if _, err := o.Settle(t.Context(), bad); testnode.RefusalCode(err) != wire.InvalidRequest {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err = o.Settle(t.Context(), wire.SettleRequest{EffectID: e.EffectID, Outcome: events.OutcomeFailed,
		Evidence: events.CanonicalOf(map[string]string{"source": strings.Repeat("x", 9<<10)})})
	testnode.WantRefusal(t, err, wire.RecordTooLarge)
	testnode.WantUnknown(t, r.GetEffect(e.EffectID), events.ReasonResponseLost)
}

// An operator who acknowledges an unknown effect only accepts its risk. The effect keeps its state
// and its reservation, and can still be settled with evidence.
func TestAcknowledgeKeepsStateAndReservation(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	_, err := r.UserClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	testnode.WantRefusal(t, err, wire.InvalidRequest)
	for _, repeat := range []bool{false, true} {
		known, err := r.UserClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "small enough"})
		if err != nil {
			t.Fatal(err)
		}
		testnode.WantUnknown(t, known, events.ReasonResponseLost)
		if a := known.Acknowledged; a == nil || a.By != "main/operator" || a.Reason != "small enough" || known.Repeat != repeat {
			t.Fatal(testnode.FormatEffect(known))
		}
	}
	r.CheckBudget(5, 0, 5)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	_, err = r.UserClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: r.Submit("r", "d").EffectID, Reason: "as well"})
	if err != nil {
		t.Fatal(err)
	}
	s.CheckSends(t, 2)
}

// A user cannot reconcile, settle or acknowledge their own effect, even after becoming an operator.
func TestCannotSettleOwnEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	if err := r.OpenHome().RemoveUser("main", "producer"); err != nil {
		t.Fatal(err)
	}
	r.AddUserAndReload("producer", events.RoleOperator)
	p, before := r.NewClient("producer"), r.LastSeq()
	_, err := p.Settle(t.Context(), wire.SettleRequest{EffectID: e.EffectID, Outcome: events.OutcomeSucceeded, Evidence: operatorEvidence})
	testnode.WantRefusal(t, err, wire.Forbidden)
	_, err = p.Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "mine"})
	testnode.WantRefusal(t, err, wire.Forbidden)
	_, err = p.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
	testnode.WantRefusal(t, err, wire.Forbidden)
	if last := r.LastSeq(); last != before {
		t.Errorf("%d entries of refused requests", last-before)
	}
	testnode.WantUnknown(t, r.GetEffect(e.EffectID), events.ReasonResponseLost)
	// A different operator is allowed to reconcile the effect.
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
}
