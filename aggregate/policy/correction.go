package policy

import (
	"maps"

	"github.com/effectd/effectd/events"
)

// A Correction is an operator's signed declaration of a settled effect's cost (specification
// section 9).
type Correction struct {
	V             int             `json:"v"`
	LedgerID      events.LedgerID `json:"ledger_id"`
	EffectID      events.EffectID `json:"effect_id"`
	BindingDigest events.Digest   `json:"binding_digest"`
	Cost          events.Amounts  `json:"cost"`
	// EvidenceSHA256 is the digest of the evidence document, which contains the reference.
	EvidenceSHA256 events.Digest `json:"evidence_sha256"`
	// Number is 1 for an effect's first correction, so that a delayed repeat cannot undo a later one.
	Number      int            `json:"number"`
	ReleaseKey  bool           `json:"release_key"`
	JobFinished bool           `json:"job_finished,omitzero"`
	Operator    events.Actor   `json:"operator"`
	IssuedAt    events.Instant `json:"issued_at"`
	Nonce       string         `json:"nonce,omitzero"` // see [Statement.Nonce]
}

// Text returns the canonical text to sign. [ParseCorrection] is its inverse.
func (c Correction) Text() string {
	if c.Cost == nil {
		c.Cost = events.Amounts{}
	}
	return string(events.CanonicalOf(c))
}

// ParseCorrection parses a correction. It accepts only the exact output of [Correction.Text].
func ParseCorrection(text string) (Correction, error) {
	c, err := parseStrict[Correction](text)
	if err == nil && c.Text() != text {
		err = errNotCanonical
	}
	return c, err
}

// Check is like [Settlement.Check] for a correction. It compares Number only if want sets it, so
// that a caller can tell a stale correction from an invalid one.
func (c Correction) Check(want Correction) error {
	var d fieldMismatches
	d.checkField("v", c.V == want.V)
	d.checkField("ledger_id", c.LedgerID == want.LedgerID)
	d.checkField("effect_id", c.EffectID == want.EffectID)
	d.checkField("binding_digest", c.BindingDigest == want.BindingDigest)
	d.checkField("cost", maps.Equal(c.Cost, want.Cost))
	d.checkField("evidence_sha256", c.EvidenceSHA256 == want.EvidenceSHA256)
	d.checkField("number", want.Number == 0 || c.Number == want.Number)
	d.checkField("release_key", c.ReleaseKey == want.ReleaseKey)
	d.checkField("job_finished", c.JobFinished == want.JobFinished)
	d.checkField("operator", c.Operator == want.Operator)
	d.checkField("issued_at", isValidIssueTime(c.IssuedAt, want.IssuedAt))
	return d.err()
}

// VerifyCorrection is like [Verify] for an operator's correction.
func VerifyCorrection(s Signed, keys Keys, want Correction) (Correction, error) {
	if err := s.verify(keys); err != nil {
		return Correction{}, err
	}
	got, err := ParseCorrection(s.Statement)
	if err == nil {
		err = got.Check(want)
	}
	if err == nil {
		err = s.checkNonce(got.Nonce)
	}
	if err != nil {
		return Correction{}, err
	}
	return got, nil
}
