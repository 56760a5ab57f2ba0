package policy

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/effectd/effectd/events"
)

// Values of [Statement.Decision].
const (
	DecisionApprove = "approve"
	DecisionDeny    = "deny"
)

// A Statement is an approver's decision on one effect, in the form that is signed (specification
// section 11).
type Statement struct {
	V             int                  `json:"v"`
	LedgerID      events.LedgerID      `json:"ledger_id"`
	EffectID      events.EffectID      `json:"effect_id"`
	BindingDigest events.Digest        `json:"binding_digest"`
	Operation     events.OperationName `json:"operation"`
	Resource      string               `json:"resource"`
	MaxCost       events.Amounts       `json:"max_cost"`
	ExpiresAt     events.Instant       `json:"expires_at"`
	Decision      string               `json:"decision"`
	Approver      events.Actor         `json:"approver"`
	IssuedAt      events.Instant       `json:"issued_at"`
	// Lifts lists the soft limits and the duplicate check that the approval overrides, if any. It
	// was added in log format 3.
	Lifts *events.Lifts `json:"lifts,omitzero"`
	// 32 random bytes; set only when signing with a passkey
	Nonce string `json:"nonce,omitzero"`
}

// A Settlement is an operator's signed declaration of an effect's outcome (specification section
// 9).
type Settlement struct {
	V              int             `json:"v"`
	LedgerID       events.LedgerID `json:"ledger_id"`
	EffectID       events.EffectID `json:"effect_id"`
	BindingDigest  events.Digest   `json:"binding_digest"`
	Outcome        events.Outcome  `json:"outcome"`
	EvidenceSHA256 events.Digest   `json:"evidence_sha256"`
	Operator       events.Actor    `json:"operator"`
	IssuedAt       events.Instant  `json:"issued_at"`
	Nonce          string          `json:"nonce,omitzero"` // see [Statement.Nonce]
	// Cost and ProviderRef are set if the operator states them. Both were added in log format 4.
	// Cost is a pointer so that Settlement remains comparable.
	Cost        *events.Amounts `json:"cost,omitzero"`
	ProviderRef string          `json:"provider_ref,omitzero"`
}

// Text returns the canonical text to sign. [ParseStatement] is its inverse.
func (s Statement) Text() string {
	if s.MaxCost == nil {
		s.MaxCost = events.Amounts{}
	}
	return string(events.CanonicalOf(s))
}

// SHA256 returns the digest of the canonical text.
func (s Statement) SHA256() events.Digest { return events.DigestBytes([]byte(s.Text())) }

// Text returns the canonical text to sign. [ParseSettlement] is its inverse.
func (s Settlement) Text() string { return string(events.CanonicalOf(s)) }

// ParseStatement parses a statement. It accepts only the exact output of [Statement.Text].
func ParseStatement(text string) (Statement, error) {
	s, err := parseStrict[Statement](text)
	if err == nil && s.Text() != text {
		err = errNotCanonical
	}
	return s, err
}

// ParseSettlement parses a settlement. It accepts only the exact output of [Settlement.Text].
func ParseSettlement(text string) (Settlement, error) {
	s, err := parseStrict[Settlement](text)
	if err == nil && s.Text() != text {
		err = errNotCanonical
	}
	return s, err
}

var errNotCanonical = errors.New("the statement is not in canonical form")

// maxStatementBytes is the maximum size of a statement, in bytes.
const maxStatementBytes = 16 << 10

// parseStrict decodes text as JSON and rejects unknown fields. The caller must still check that the
// text is in canonical form (invariant P5).
func parseStrict[S any](text string) (S, error) {
	var s S
	if len(text) > maxStatementBytes {
		return s, fmt.Errorf("the statement is longer than %d bytes", maxStatementBytes)
	}
	if _, err := events.Canonicalize([]byte(text)); err != nil {
		return s, err
	}
	if err := json.Unmarshal([]byte(text), &s, json.RejectUnknownMembers(true)); err != nil {
		return s, errors.New("invalid statement: a field is unknown or has the wrong type")
	}
	return s, nil
}

// Check compares the statement with `want`, field by field, with two exceptions.
//
// IssuedAt is chosen by the signer, so it only has to be plausible. Allowing for clock skew, it
// must not be earlier than `since`, the time at which the decision became possible, or later than
// want.IssuedAt, if that is set.
//
// Lifts is ignored, because what an approval has to override depends on the ledger's state at the
// time the permit is issued.
func (s Statement) Check(want Statement, since events.Instant) error {
	var d fieldMismatches
	d.checkField("v", s.V == want.V)
	d.checkField("ledger_id", s.LedgerID == want.LedgerID)
	d.checkField("effect_id", s.EffectID == want.EffectID)
	d.checkField("binding_digest", s.BindingDigest == want.BindingDigest)
	d.checkField("operation", s.Operation == want.Operation)
	d.checkField("resource", s.Resource == want.Resource)
	d.checkField("max_cost", maps.Equal(s.MaxCost, want.MaxCost))
	d.checkField("expires_at", s.ExpiresAt == want.ExpiresAt)
	d.checkField("decision", s.Decision == want.Decision && (s.Decision == DecisionApprove || s.Decision == DecisionDeny))
	d.checkField("approver", s.Approver == want.Approver)
	d.checkField("issued_at", isValidIssueTime(s.IssuedAt, want.IssuedAt) && s.IssuedAt >= since-maxClockSkew)
	return d.err()
}

// Check is like [Statement.Check] for a settlement. IssuedAt comes from the operator's clock, and
// is rejected only if it is in the future.
func (s Settlement) Check(want Settlement) error {
	var d fieldMismatches
	d.checkField("v", s.V == want.V)
	d.checkField("ledger_id", s.LedgerID == want.LedgerID)
	d.checkField("effect_id", s.EffectID == want.EffectID)
	d.checkField("binding_digest", s.BindingDigest == want.BindingDigest)
	d.checkField("outcome", s.Outcome == want.Outcome && s.Outcome != events.OutcomeUnknown)
	d.checkField("evidence_sha256", s.EvidenceSHA256 == want.EvidenceSHA256)
	d.checkField("cost", maps.Equal(*cmp.Or(s.Cost, new(events.Amounts)), *cmp.Or(want.Cost, new(events.Amounts))))
	d.checkField("provider_ref", s.ProviderRef == want.ProviderRef)
	d.checkField("operator", s.Operator == want.Operator)
	d.checkField("issued_at", isValidIssueTime(s.IssuedAt, want.IssuedAt))
	return d.err()
}

// maxClockSkew is the allowed difference between the signer's clock and ledger time, in
// nanoseconds.
const maxClockSkew = events.Instant(60e9)

func isValidIssueTime(at, now events.Instant) bool {
	return at > 0 && (now.IsZero() || at <= now+maxClockSkew)
}

// fieldMismatches collects the names of the fields that differ from the expected statement.
type fieldMismatches []string

func (m *fieldMismatches) checkField(name string, same bool) {
	if !same {
		*m = append(*m, name)
	}
}

func (m fieldMismatches) err() error {
	if len(m) == 0 {
		return nil
	}
	return fmt.Errorf("the statement does not match this effect in these fields: %s", strings.Join(m, ", "))
}
