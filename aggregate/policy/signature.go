package policy

import (
	"cmp"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

// Signed is a statement together with its signature, in the form used in requests.
type Signed struct {
	Statement string // canonical text
	Signature string // Ed25519 signature of the text, in base64
	PublicKey string // the user's nkey ("U…"), or the public key of the passkey that signed

	// WebAuthn is set instead of Signature if the statement was signed with a passkey.
	WebAuthn *events.WebAuthn `json:",omitzero"`
	// Batch is set if the statement was signed as part of a batch. In that case, the passkey's
	// signature covers the text in Batch rather than Statement.
	Batch string `json:",omitzero"`
}

// Sign signs text with the seed of a user's nkey.
func Sign(seed []byte, text string) (Signed, error) {
	pair, err := nkeys.FromSeed(seed)
	if err != nil {
		return Signed{}, fmt.Errorf("sign: %w", err)
	}
	defer pair.Wipe()
	public, err := pair.PublicKey()
	if err != nil {
		return Signed{}, fmt.Errorf("sign: %w", err)
	}
	if !nkeys.IsValidPublicUserKey(public) {
		return Signed{}, errors.New("cannot sign: the seed does not belong to a user key")
	}
	signature, err := pair.Sign([]byte(text))
	if err != nil {
		return Signed{}, fmt.Errorf("sign: %w", err)
	}
	return Signed{Statement: text, Signature: base64.StdEncoding.EncodeToString(signature), PublicKey: public}, nil
}

// Keys contains the signing keys that are registered for a user in the log.
type Keys struct {
	Public   string           // the user's public nkey
	Passkeys []events.Passkey // always empty in log format 1
}

// findPasskey returns the passkey with the given ID.
func (k Keys) findPasskey(id string) (events.Passkey, bool) {
	i := slices.IndexFunc(k.Passkeys, func(p events.Passkey) bool { return p.ID == id })
	if i < 0 {
		return events.Passkey{}, false
	}
	return k.Passkeys[i], true
}

// By returns a copy of s in the form that is stored in the log. A request contains only the ID of
// the passkey that signed it, so By looks up the passkey in k and fills in its public key.
func (s Signed) By(k Keys) Signed {
	if s.WebAuthn != nil {
		p, _ := k.findPasskey(s.WebAuthn.CredentialID)
		s.PublicKey = p.PublicKey
	}
	return s
}

// Named returns the keys that s claims to have been signed with. It does not check that they belong
// to the signer, because only the log can confirm that.
func (s Signed) Named() Keys {
	if s.WebAuthn == nil {
		return Keys{Public: s.PublicKey}
	}
	var clientData struct {
		Origin string `json:"origin"`
	}
	client, _ := fromBase64URL(s.WebAuthn.ClientDataJSON)
	_ = json.Unmarshal(client, &clientData)
	// an invalid origin is reported later, during verification
	host, _ := originHost(clientData.Origin)
	return Keys{Passkeys: []events.Passkey{{ID: s.WebAuthn.CredentialID, PublicKey: s.PublicKey, Origin: clientData.Origin, RPID: host}}}
}

// Verify checks that s was signed with one of the given keys and that its statement matches `want`
// (see [Statement.Check]). It returns the parsed statement, or an error that identifies the invalid
// field.
func Verify(s Signed, keys Keys, want Statement, since events.Instant) (Statement, error) {
	if err := s.verify(keys); err != nil {
		return Statement{}, err
	}
	got, err := ParseStatement(s.Statement)
	if err == nil {
		err = got.Check(want, since)
	}
	if err == nil {
		err = s.checkNonce(got.Nonce)
	}
	if err == nil && s.Batch != "" {
		var b Batch
		if b, err = ParseBatch(s.Batch); err == nil {
			err = b.check(s.Statement, want, since)
		}
	}
	if err != nil {
		return Statement{}, err
	}
	return got, nil
}

// VerifySettlement is like [Verify] for an operator's settlement.
func VerifySettlement(s Signed, keys Keys, want Settlement) (Settlement, error) {
	if err := s.verify(keys); err != nil {
		return Settlement{}, err
	}
	got, err := ParseSettlement(s.Statement)
	if err == nil {
		err = got.Check(want)
	}
	if err == nil {
		err = s.checkNonce(got.Nonce)
	}
	if err != nil {
		return Settlement{}, err
	}
	return got, nil
}

// checkNonce checks that a statement has a nonce if it is signed with a passkey, which makes the
// WebAuthn challenge unpredictable. Other statements must not have a nonce, because earlier
// versions of effectd cannot parse that field.
func (s Signed) checkNonce(nonce string) error {
	switch {
	case s.WebAuthn == nil && nonce != "":
		return errors.New("nonce: is only allowed in a statement that is signed with a passkey")
	case s.WebAuthn != nil && !isValidNonce(nonce) && (s.Batch == "" || nonce != ""):
		return errors.New("nonce: must be 32 random bytes, encoded as hexadecimal or base64url")
	}
	return nil
}

// verify checks that the signature was made with one of the given keys. The key and the signature
// must be canonically encoded, so that the log stores exactly the bytes that were checked.
func (s Signed) verify(keys Keys) error {
	if len(s.Statement) > maxStatementBytes || len(s.Batch) > maxStatementBytes {
		return fmt.Errorf("statement: must not be longer than %d bytes", maxStatementBytes)
	}
	if s.WebAuthn != nil {
		p, known := keys.findPasskey(s.WebAuthn.CredentialID)
		if !known || s.PublicKey != p.PublicKey || s.Signature != "" {
			return errors.New("webauthn.credential_id: does not match any of the signer's registered passkeys")
		}
		return VerifyPasskey(cmp.Or(s.Batch, s.Statement), *s.WebAuthn, p)
	}
	if s.Batch != "" {
		return errors.New("webauthn: a decision that covers several effects must be signed with a passkey")
	}
	if s.PublicKey != keys.Public || !nkeys.IsValidPublicUserKey(keys.Public) {
		return errors.New("public_key: does not match the signer's registered key")
	}
	pair, err := nkeys.FromPublicKey(keys.Public)
	if err != nil {
		return errors.New("public_key: the key is malformed")
	}
	signature, err := base64.StdEncoding.Strict().DecodeString(s.Signature)
	if err != nil || base64.StdEncoding.EncodeToString(signature) != s.Signature {
		return errors.New("signature: must be standard base64")
	}
	if pair.Verify([]byte(s.Statement), signature) != nil {
		return errors.New("signature: does not match the statement")
	}
	return nil
}
