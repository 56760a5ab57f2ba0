package policy

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"net/url"

	"github.com/effectd/effectd/events"
)

// Size limits for WebAuthn fields (in bytes) and RSA keys (in bits).
const (
	maxWebAuthnFieldBytes = 4 << 10
	minRSAKeyBits         = 2048
	maxRSAKeyBits         = 4096
)

// Flag bits and offsets in WebAuthn authenticator data.
const (
	userPresent     = 0x01
	userVerified    = 0x04
	flagsOffset     = sha256.Size // the flags come after the hash of the relying party ID
	minAuthDataSize = flagsOffset + 1 + 4
)

// errBase64URL is returned for a field that is not in the unpadded base64url encoding that browsers
// use.
var errBase64URL = errors.New("must be base64url without padding, as returned by PublicKeyCredential.toJSON")

// CheckPasskey returns an error if a passkey is malformed or uses an algorithm other than ES256,
// EdDSA or RS256.
func CheckPasskey(p events.Passkey) error {
	// The WebAuthn standard limits credential IDs to 1023 bytes.
	if id, err := fromBase64URL(p.ID); err != nil || len(id) == 0 || len(id) > 1023 {
		return errors.New("credential_id: must be 1 to 1023 bytes, encoded as base64url")
	}
	if host, err := originHost(p.Origin); err != nil || host != p.RPID {
		return errors.New("rp_id: must match the host name in \"origin\"")
	}
	_, err := parsePasskeyKey(p.PublicKey)
	return err
}

// originHost returns the host of an origin. It fails if the origin has a path.
func originHost(origin string) (string, error) {
	at, err := url.Parse(origin)
	if err != nil || at.Host == "" || at.Scheme+"://"+at.Host != origin || at.Scheme != "https" && at.Scheme != "http" {
		return "", errors.New("origin: must consist of a scheme and a host")
	}
	return at.Hostname(), nil
}

// parsePasskeyKey parses a passkey's public key. It rejects keys that are not canonically encoded.
func parsePasskeyKey(text string) (crypto.PublicKey, error) {
	unknown := errors.New("public_key: must be an ES256, EdDSA or RS256 key in SubjectPublicKeyInfo format, encoded as base64url")
	der, err := fromBase64URL(text)
	if err != nil || len(der) > maxWebAuthnFieldBytes {
		return nil, unknown
	}
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return nil, unknown
	}
	if again, err := x509.MarshalPKIXPublicKey(key); err != nil || !bytes.Equal(again, der) {
		return nil, unknown
	}
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P256() {
			return k, nil
		}
	case ed25519.PublicKey:
		return k, nil
	case *rsa.PublicKey:
		if bits := k.N.BitLen(); bits >= minRSAKeyBits && bits <= maxRSAKeyBits {
			return k, nil
		}
	}
	return nil, unknown
}

// VerifyPasskey verifies that a passkey signed text on the passkey's registered origin, and that
// the device verified the user (WebAuthn, section 7.2). The result depends only on the arguments.
func VerifyPasskey(text string, w events.WebAuthn, p events.Passkey) error {
	if w.CredentialID != p.ID {
		return errors.New("webauthn.credential_id: does not match any of the signer's passkeys")
	}
	client, err := fromBase64URL(w.ClientDataJSON)
	if err != nil {
		return errors.New("webauthn.client_data_json: " + err.Error())
	}
	if err := checkClientData(client, "webauthn.get", text, p.Origin); err != nil {
		return err
	}
	data, err := fromBase64URL(w.AuthenticatorData)
	if err != nil {
		return errors.New("webauthn.authenticator_data: " + err.Error())
	}
	if err := checkAuthenticator(data, p.RPID); err != nil {
		return err
	}
	signature, err := fromBase64URL(w.Signature)
	if err != nil {
		return errors.New("webauthn.signature: " + err.Error())
	}
	key, err := parsePasskeyKey(p.PublicKey)
	if err != nil {
		return err
	}
	clientHash := sha256.Sum256(client)
	if !isValidSignature(key, append(data, clientHash[:]...), signature) {
		return errors.New("webauthn.signature: not a valid signature from this passkey")
	}
	return nil
}

// checkClientData verifies the type, challenge and origin that the browser reported.
func checkClientData(client []byte, wantType, text, origin string) error {
	var clientData struct {
		Type        string `json:"type"`
		Challenge   string `json:"challenge"`
		Origin      string `json:"origin"`
		CrossOrigin bool   `json:"crossOrigin"`
	}
	if err := json.Unmarshal(client, &clientData); err != nil {
		return errors.New("webauthn.client_data_json: not valid WebAuthn client data")
	}
	switch {
	case clientData.Type != wantType:
		return errors.New("webauthn.client_data_json: type must be " + wantType)
	case clientData.Challenge != Challenge(text):
		return errors.New("webauthn.client_data_json: the challenge is not the SHA-256 digest of the statement")
	case clientData.Origin != origin || clientData.CrossOrigin:
		return errors.New("webauthn.client_data_json: origin must be " + origin)
	}
	return nil
}

// Challenge returns the WebAuthn challenge for text, which is the base64url-encoded SHA-256 of the
// text.
func Challenge(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// checkAuthenticator verifies that the authenticator data matches the relying party ID, and that
// its "user present" and "user verified" flags are set.
func checkAuthenticator(data []byte, rpID string) error {
	host := sha256.Sum256([]byte(rpID))
	switch {
	case len(data) < minAuthDataSize || !bytes.Equal(data[:flagsOffset], host[:]):
		return errors.New("webauthn.authenticator_data: the relying party ID must be " + rpID)
	case data[flagsOffset]&userPresent == 0 || data[flagsOffset]&userVerified == 0:
		return errors.New("webauthn.authenticator_data: the authenticator did not verify the user; require user verification " +
			"in the WebAuthn request")
	}
	return nil
}

func isValidSignature(key crypto.PublicKey, message, signature []byte) bool {
	sum := sha256.Sum256(message)
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		return ecdsa.VerifyASN1(k, sum[:], signature)
	case ed25519.PublicKey:
		return ed25519.Verify(k, message, signature)
	case *rsa.PublicKey:
		return rsa.VerifyPKCS1v15(k, crypto.SHA256, sum[:], signature) == nil
	}
	return false
}

// fromBase64URL decodes unpadded base64url and rejects non-canonical encodings.
func fromBase64URL(text string) ([]byte, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(b) > maxWebAuthnFieldBytes || base64.RawURLEncoding.EncodeToString(b) != text {
		return nil, errBase64URL
	}
	return b, nil
}
