package events

// A Passkey is the public part of a WebAuthn credential that a person's device stores for one
// origin.
type Passkey struct {
	AddedAt Instant `json:"added_at"`
	ID      string  `json:"credential_id"` // base64url
	// InvitedBy describes who invited the user to register the passkey.
	InvitedBy string `json:"invited_by,omitzero"`
	Origin    string `json:"origin"`     // such as "https://ledger.example.org"
	PublicKey string `json:"public_key"` // SubjectPublicKeyInfo of RFC 5280, base64url
	RPID      string `json:"rp_id"`      // the host of the origin
}

// PasskeysChanged records a user's complete new set of passkeys. Since log format 2.
type PasskeysChanged struct {
	Passkeys []Passkey `json:"passkeys"`
	User     Actor     `json:"user"`
}

// WebAuthn is a passkey assertion, with the member names and base64url encoding of the WebAuthn
// standard. Its challenge is the SHA-256 of the signed statement.
type WebAuthn struct {
	AuthenticatorData string `json:"authenticator_data"`
	ClientDataJSON    string `json:"client_data_json"`
	CredentialID      string `json:"credential_id"`
	Signature         string `json:"signature"`
}

// Type implements [Data].
func (PasskeysChanged) Type() Type { return TypePasskeysChanged }

func (PasskeysChanged) isData() {}

// MaxBatch is the maximum number of effects that one passkey signature can approve or deny.
const MaxBatch = 100
