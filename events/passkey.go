package events

// A Passkey is the public part of a WebAuthn credential that a person's device stores for one
// origin.
type Passkey struct {
	AddedAt Instant `json:"added_at"`
	ID      string  `json:"credential_id"` // base64url-encoded
	// InvitedBy describes who invited the user to register the passkey.
	InvitedBy string `json:"invited_by,omitzero"`
	Origin    string `json:"origin"`     // such as "https://ledger.example.org"
	PublicKey string `json:"public_key"` // base64url-encoded SubjectPublicKeyInfo (RFC 5280)
	RPID      string `json:"rp_id"`      // relying party ID, which is the host name in Origin
	// SignInOnly is set if the passkey opens the console but cannot sign statements, whatever its
	// user's role becomes. It was added in log format 4.
	SignInOnly bool `json:"sign_in_only,omitzero"`
}

// PasskeysChanged records a change to a user's passkeys, and lists all of the passkeys that the
// user has after the change. It was added in log format 2.
type PasskeysChanged struct {
	Attribution
	Passkeys []Passkey `json:"passkeys"`
	User     Actor     `json:"user"`
}

// WebAuthn is a passkey assertion. Its member names and base64url encoding follow the WebAuthn
// standard. The assertion's challenge is the SHA-256 of the statement being signed.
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
