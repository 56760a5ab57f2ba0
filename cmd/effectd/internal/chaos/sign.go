package chaos

import (
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// Signed is a report with its signature.
type Signed struct {
	Report    string `json:"report"`     // the canonical JSON that was signed
	Signature string `json:"signature"`  // base64-encoded Ed25519 signature
	PublicKey string `json:"public_key"` // the signer's public user nkey ("U…")
}

// Sign signs a report with the seed of a user's nkey.
func Sign(r Report, seed []byte) (Signed, error) {
	s, err := policy.Sign(seed, string(events.CanonicalOf(r)))
	return Signed{Report: s.Statement, Signature: s.Signature, PublicKey: s.PublicKey}, err
}

// Open verifies the signature and returns the report. The caller must check that PublicKey belongs
// to a trusted signer.
func (s Signed) Open() (Report, error) {
	key, err := nkeys.FromPublicKey(s.PublicKey)
	if err != nil || !nkeys.IsValidPublicUserKey(s.PublicKey) {
		return Report{}, errors.New("public_key: must be a valid NATS user public key (nkey)")
	}
	signature, err := base64.StdEncoding.Strict().DecodeString(s.Signature)
	if err != nil {
		return Report{}, errors.New("signature: must be encoded in standard base64")
	}
	if key.Verify([]byte(s.Report), signature) != nil {
		return Report{}, errors.New("signature: does not match the report")
	}
	var r Report
	if err := json.Unmarshal([]byte(s.Report), &r, json.RejectUnknownMembers(true)); err != nil {
		return Report{}, fmt.Errorf("report: %w", err)
	}
	if r.Format != ReportFormat {
		return Report{}, fmt.Errorf("format: must be %s", ReportFormat)
	}
	return r, nil
}
