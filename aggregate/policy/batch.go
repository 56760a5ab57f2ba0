package policy

import (
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// BatchVersion is the format version of a [Batch]. Version 1 is used by statements that cover a
// single effect.
const BatchVersion = 2

// A Batch lets an approver cover several effects with one signature. Each effect has a separate
// [Statement], which the batch references by digest.
type Batch struct {
	V          int             `json:"v"`
	LedgerID   events.LedgerID `json:"ledger_id"`
	Approver   events.Actor    `json:"approver"`
	Decision   string          `json:"decision"`
	IssuedAt   events.Instant  `json:"issued_at"`
	Nonce      string          `json:"nonce"`
	Statements []events.Digest `json:"statements"`
}

// Text returns the canonical text to sign. [ParseBatch] is its inverse.
func (b Batch) Text() string { return string(events.CanonicalOf(b)) }

// ParseBatch parses a batch. It accepts only the exact output of [Batch.Text].
func ParseBatch(text string) (Batch, error) {
	b, err := parseStrict[Batch](text)
	if err == nil && b.Text() != text {
		err = errNotCanonical
	}
	return b, err
}

// check verifies that the batch covers one particular statement. The batch must list the digest of
// `text`, and its fields must be consistent with the expected statement, `want`. IssuedAt is
// checked in the same way as in [Statement.Check].
func (b Batch) check(text string, want Statement, since events.Instant) error {
	var d fieldMismatches
	d.checkField("v", b.V == BatchVersion)
	d.checkField("ledger_id", b.LedgerID == want.LedgerID)
	d.checkField("approver", b.Approver == want.Approver)
	d.checkField("decision", b.Decision == want.Decision)
	d.checkField("issued_at", isValidIssueTime(b.IssuedAt, want.IssuedAt) && b.IssuedAt >= since-maxClockSkew)
	d.checkField("nonce", isValidNonce(b.Nonce))
	if err := d.err(); err != nil {
		return fmt.Errorf("batch statement: %w", err)
	}
	switch {
	case len(b.Statements) == 0 || len(b.Statements) > events.MaxBatch:
		return fmt.Errorf("statements: must contain 1 to %d digests", events.MaxBatch)
	case !slices.Contains(b.Statements, events.DigestBytes([]byte(text))):
		return errors.New("statements: the list does not contain the SHA-256 digest of this effect's statement")
	}
	return nil
}

// isValidNonce reports whether nonce is 32 bytes encoded in hexadecimal or base64url.
func isValidNonce(nonce string) bool {
	for _, c := range []byte(nonce) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && c != '-' && c != '_' {
			return false
		}
	}
	return len(nonce) >= 43 && len(nonce) <= 64
}
