package embedded_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// operatorEvidence is the sample evidence that the operator provides when settling an effect in
// these tests.
var operatorEvidence = events.CanonicalOf(map[string]any{"who": "main/operator", "source": "the bank's statement", "reference": "2026-03/17"})

// buildSettlementStatement returns the settlement statement for an effect. If `change` is not nil,
// it is applied to the statement first.
func (r *fixture) buildSettlementStatement(e wire.Effect, outcome events.Outcome, change func(*policy.Settlement)) string {
	r.Helper()
	s := policy.Settlement{V: events.Format, LedgerID: r.openHome().LedgerID(), EffectID: e.EffectID, BindingDigest: e.BindingDigest, Outcome: outcome,
		EvidenceSHA256: events.DigestBytes(operatorEvidence), Operator: "main/operator", IssuedAt: events.InstantOf(time.Now())}
	if change != nil {
		change(&s)
	}
	return s.Text()
}

// signAsUser signs text with the given user's key from the data directory.
func (r *fixture) signAsUser(who, text string) policy.Signed {
	r.Helper()
	seed, err := os.ReadFile(filepath.Join(r.dir, "keys", who+".nk"))
	if err != nil {
		r.Fatal(err)
	}
	signed, err := policy.Sign([]byte(strings.TrimSpace(string(seed))), text)
	if err != nil {
		r.Fatal(err)
	}
	return signed
}

func (r *fixture) settle(id events.EffectID, outcome events.Outcome, s policy.Signed) (wire.Effect, error) {
	return r.userClient("operator").Settle(r.Context(), wire.SettleRequest{EffectID: id, Outcome: outcome, Evidence: operatorEvidence,
		Statement: s.Statement, Signature: s.Signature, PublicKey: s.PublicKey})
}

// An operator can settle an unknown effect with evidence. Settling it as no_effect also requires a
// signature (specification section 9).
func TestOperatorCanSettleUnknownEffect(t *testing.T) {
	t.Parallel()
	for outcome, spent := range map[events.Outcome]int64{events.OutcomeSucceeded: 5, events.OutcomeFailed: 5, events.OutcomePartial: 5, events.OutcomeNoEffect: 0} {
		t.Run(string(outcome), func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			s.setHandler(dropConnection)
			r := startFixture(t, s)
			e := r.submit("r", "c")
			wantUnknown(t, e, events.ReasonResponseLost)
			signed := policy.Signed{}
			if outcome == events.OutcomeNoEffect {
				_, err := r.settle(e.EffectID, outcome, signed)
				wantRefusal(t, err, wire.ApprovalInvalid)
				signed = r.signAsUser("operator", r.buildSettlementStatement(e, outcome, nil))
			}
			for _, repeat := range []bool{false, true} {
				settled, err := r.settle(e.EffectID, outcome, signed)
				if err != nil {
					t.Fatal(err)
				}
				wantSettled(t, settled, outcome)
				if settled.Reason != events.ReasonOperatorEstablished || settled.Repeat != repeat || settled.Evidence.Source != "operator" ||
					settled.Evidence.Who != "main/operator" || string(settled.Evidence.Named) != string(operatorEvidence) {
					t.Fatalf("effect = %s, want it settled with the operator's evidence and repeat = %t", formatEffect(settled), repeat)
				}
			}
			r.checkBudget(0, spent, 0)
			other := events.OutcomeFailed
			if outcome == other {
				other = events.OutcomeSucceeded
			}
			_, err := r.settle(e.EffectID, other, policy.Signed{})
			wantRefusal(t, err, wire.IllegalTransition)
			s.checkSends(t, 1)
			foldAndCheck(t, readAll(t, r.attachLog()))
		})
	}
}

// A settlement's signature is accepted only if it comes from the operator who is settling the
// effect, and covers exactly the expected statement.
func TestSettlementRequiresValidSignature(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	no := events.OutcomeNoEffect
	good := r.signAsUser("operator", r.buildSettlementStatement(e, no, nil))
	altered := good
	altered.Statement = r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.IssuedAt++ })
	stolen := good
	stolen.PublicKey = r.signAsUser("approver", "x").PublicKey
	for name, signed := range map[string]policy.Signed{
		"no signature":     {Statement: good.Statement, PublicKey: good.PublicKey},
		"altered":          altered,
		"another's key":    r.signAsUser("producer", r.buildSettlementStatement(e, no, nil)),
		"key exchanged":    stolen,
		"another effect":   r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.EffectID = "01ARZ3NDEKTSV4RRFFQ69G5FAV" })),
		"another ledger":   r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.LedgerID = "01ARZ3NDEKTSV4RRFFQ69G5FAV" })),
		"another binding":  r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.BindingDigest = events.ZeroDigest })),
		"another outcome":  r.signAsUser("operator", r.buildSettlementStatement(e, events.OutcomeSucceeded, nil)),
		"another document": r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.EvidenceSHA256 = events.ZeroDigest })),
		"another operator": r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.Operator = "main/other" })),
		"from the future":  r.signAsUser("operator", r.buildSettlementStatement(e, no, func(s *policy.Settlement) { s.IssuedAt = s.IssuedAt.Add(time.Hour) })),
		"not canonical":    r.signAsUser("operator", " "+good.Statement),
	} {
		if _, err := r.settle(e.EffectID, no, signed); refusalCode(err) != wire.ApprovalInvalid {
			t.Errorf("%s: error = %v, want approval_invalid", name, err)
		}
	}
	wantUnknown(t, r.getEffect(e.EffectID), events.ReasonResponseLost)
	r.checkBudget(5, 0, 5)
	if _, err := r.settle(e.EffectID, no, good); err != nil {
		t.Fatal(err)
	}
	r.checkBudget(0, 0, 0)
}

// An operator can settle only an unknown effect, and only with a valid outcome and evidence.
func TestInvalidSettlementsAreRefused(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	done := r.submit("r", "done")
	_, err := r.settle(done.EffectID, events.OutcomeFailed, policy.Signed{})
	wantRefusal(t, err, wire.IllegalTransition)
	_, err = r.settle("01ARZ3NDEKTSV4RRFFQ69G5FAV", events.OutcomeFailed, policy.Signed{})
	wantRefusal(t, err, wire.UnknownEffect)
	s.setHandler(dropConnection)
	e := r.submit("r", "lost")
	o := r.userClient("operator")
	for name, bad := range map[string]wire.SettleRequest{
		"no outcome":      {EffectID: e.EffectID, Evidence: operatorEvidence},
		"no evidence":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw("{}")},
		"no document":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw(`"trust me"`)},
		"not strings":     {EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: events.Raw(`{"source":1}`)},
		"unknown outcome": {EffectID: e.EffectID, Outcome: "unknown", Evidence: operatorEvidence},
	} {
		if _, err := o.Settle(t.Context(), bad); refusalCode(err) != wire.InvalidRequest {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err = o.Settle(t.Context(), wire.SettleRequest{EffectID: e.EffectID, Outcome: events.OutcomeFailed,
		Evidence: events.CanonicalOf(map[string]string{"source": strings.Repeat("x", 9<<10)})})
	wantRefusal(t, err, wire.RecordTooLarge)
	wantUnknown(t, r.getEffect(e.EffectID), events.ReasonResponseLost)
}

// An operator who acknowledges an unknown effect only accepts its risk. The effect keeps its state
// and its reservation, and can still be settled with evidence.
func TestAcknowledgeKeepsStateAndReservation(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	_, err := r.userClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	wantRefusal(t, err, wire.InvalidRequest)
	for _, repeat := range []bool{false, true} {
		known, err := r.userClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "small enough"})
		if err != nil {
			t.Fatal(err)
		}
		wantUnknown(t, known, events.ReasonResponseLost)
		if a := known.Acknowledged; a == nil || a.By != "main/operator" || a.Reason != "small enough" || known.Repeat != repeat {
			t.Fatal(formatEffect(known))
		}
	}
	r.checkBudget(5, 0, 5)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	_, err = r.userClient("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: r.submit("r", "d").EffectID, Reason: "as well"})
	if err != nil {
		t.Fatal(err)
	}
	s.checkSends(t, 2)
}

// A user cannot reconcile, settle or acknowledge their own effect, even after becoming an operator.
func TestCannotSettleOwnEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	if err := r.openHome().RemoveUser("main", "producer"); err != nil {
		t.Fatal(err)
	}
	r.addUserAndReload("producer", events.RoleOperator)
	p, before := r.newClient("producer"), r.lastSeq()
	_, err := p.Settle(t.Context(), wire.SettleRequest{EffectID: e.EffectID, Outcome: events.OutcomeSucceeded, Evidence: operatorEvidence})
	wantRefusal(t, err, wire.Forbidden)
	_, err = p.Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "mine"})
	wantRefusal(t, err, wire.Forbidden)
	_, err = p.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID})
	wantRefusal(t, err, wire.Forbidden)
	if last := r.lastSeq(); last != before {
		t.Errorf("%d entries of refused requests", last-before)
	}
	wantUnknown(t, r.getEffect(e.EffectID), events.ReasonResponseLost)
	// A different operator is allowed to reconcile the effect.
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 1)
}
