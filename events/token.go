package events

// A Token describes a bearer token for the HTTP API. It does not contain the secret token value.
type Token struct {
	ExpiresAt Instant `json:"expires_at,omitzero"` // zero means never
	ID        string  `json:"id"`                  // see [TokenID]
	SHA256    Digest  `json:"sha256"`              // digest of the whole token
	User      Actor   `json:"user"`
}

// Expired reports whether the token has expired at the given time.
func (t Token) Expired(at Instant) bool { return t.ExpiresAt != 0 && at >= t.ExpiresAt }

// TokenID returns a token's ID, which is the first 16 characters of the token's digest.
func TokenID(sha256 Digest) string { return string(sha256[:min(len(sha256), 16)]) }

// TokenAdded records a new token for a user. Applying the event also removes that user's expired
// tokens. Added in log format 3.
type TokenAdded struct {
	Attribution
	Token Token `json:"token"`
}

// TokenRemoved records that a token was revoked. It was added in log format 3.
type TokenRemoved struct {
	Attribution
	ID   string `json:"id"`
	User Actor  `json:"user"`
}

// Type implements [Data].
func (TokenAdded) Type() Type { return TypeTokenAdded }

// Type implements [Data].
func (TokenRemoved) Type() Type { return TypeTokenRemoved }

func (TokenAdded) isData()   {}
func (TokenRemoved) isData() {}
