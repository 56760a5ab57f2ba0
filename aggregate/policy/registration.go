package policy

import (
	"encoding/binary"
	"errors"

	"github.com/effectd/effectd/events"
)

// Where authenticator data have the new credential: behind the counter and the model of the device.
const (
	hasCredential = 0x40
	lengthAt      = leastData + 16
	credentialAt  = lengthAt + 2
)

// Registered is the passkey that a browser has made for an origin when it was asked with the SHA-256 of a
// text (WebAuthn, section 7.1). Who made the device is not asked. The signature of w is not looked at.
func Registered(text string, w events.WebAuthn, publicKey, origin string) (events.Passkey, error) {
	host, err := hostOf(origin)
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
	if err := checkClient(client, "webauthn.create", text, origin); err != nil {
		return p, err
	}
	data, err := fromBase64URL(w.AuthenticatorData)
	if err != nil {
		return p, errors.New("webauthn.authenticator_data: " + err.Error())
	}
	if err := checkAuthenticator(data, host); err != nil {
		return p, err
	}
	id, _ := fromBase64URL(p.ID) // CheckPasskey has read it
	if data[flagsAt]&hasCredential == 0 || len(data) < credentialAt+len(id) || int(binary.BigEndian.Uint16(data[lengthAt:])) != len(id) ||
		string(data[credentialAt:credentialAt+len(id)]) != string(id) {
		return p, errors.New("webauthn.authenticator_data: of another credential")
	}
	key, _ := passkeyKey(p.PublicKey) // CheckPasskey has parsed it
	if !isCOSEKey(data[credentialAt+len(id):], key) {
		return p, errors.New("public_key: it is not the key in webauthn.authenticator_data")
	}
	return p, nil
}
