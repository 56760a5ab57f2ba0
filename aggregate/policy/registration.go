package policy

import (
	"encoding/binary"
	"errors"

	"github.com/effectd/effectd/events"
)

// These constants locate the credential within WebAuthn authenticator data. It comes after the
// signature counter and the 16-byte authenticator model ID (AAGUID).
const (
	flagHasCredential = 0x40
	idLengthOffset    = minAuthDataSize + 16
	credentialOffset  = idLengthOffset + 2
)

// Registered validates a passkey registration and returns the new passkey (WebAuthn, section 7.1).
// The registration must be for `origin`, and its challenge must be the SHA-256 of `text`. Neither
// the attestation nor the signature in w is checked.
func Registered(text string, w events.WebAuthn, publicKey, origin string) (events.Passkey, error) {
	host, err := originHost(origin)
	if err != nil {
		return events.Passkey{}, err
	}
	p := events.Passkey{ID: w.CredentialID, Origin: origin, PublicKey: publicKey, RPID: host}
	if err := CheckPasskey(p); err != nil {
		return p, err
	}
	client, err := fromBase64URL(w.ClientDataJSON)
	if err != nil {
		return p, errors.New("webauthn.client_data_json: " + err.Error())
	}
	if err := checkClientData(client, "webauthn.create", text, origin); err != nil {
		return p, err
	}
	data, err := fromBase64URL(w.AuthenticatorData)
	if err != nil {
		return p, errors.New("webauthn.authenticator_data: " + err.Error())
	}
	if err := checkAuthenticator(data, host); err != nil {
		return p, err
	}
	id, _ := fromBase64URL(p.ID) // CheckPasskey has already validated the ID
	if data[flagsOffset]&flagHasCredential == 0 || len(data) < credentialOffset+len(id) || int(binary.BigEndian.Uint16(data[idLengthOffset:])) != len(id) ||
		string(data[credentialOffset:credentialOffset+len(id)]) != string(id) {
		return p, errors.New("webauthn.authenticator_data: does not contain the credential specified by credential_id")
	}
	key, _ := parsePasskeyKey(p.PublicKey) // CheckPasskey has already validated the key
	if !isCOSEKey(data[credentialOffset+len(id):], key) {
		return p, errors.New("public_key: does not match the key in webauthn.authenticator_data")
	}
	return p, nil
}
