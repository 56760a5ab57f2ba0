package wire

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// Constants of the HTTP API (docs/reference/protocol.md).
const (
	// HTTPPrefix is the URL path prefix that precedes the verb.
	HTTPPrefix = "/v1/"
	// HTTPHeaderError is the response header that carries a refusal's error code. It lets clients
	// distinguish a ledger refusal from a proxy's error page.
	HTTPHeaderError = "Effectd-Error"
	// MaxHTTPBody is the maximum size of a request or a reply, in bytes. It equals the maximum size
	// of a NATS message.
	MaxHTTPBody = 2 << 20
)

const tokenPrefix = "effectd."

// BearerToken returns a token of the form effectd.TENANT.NAME.SECRET. TENANT and NAME are included
// only so that a client can tell which user the token belongs to. The node does not rely on them,
// and authenticates the token by looking up the digest of the entire string.
func BearerToken(t events.Tenant, p events.Principal, secret string) string {
	return tokenPrefix + string(t) + "." + string(p) + "." + secret
}

// UserOfToken returns the user that a [BearerToken] belongs to. It returns false if the token is
// malformed.
func UserOfToken(token string) (events.Tenant, events.Principal, bool) {
	rest, ok := strings.CutPrefix(token, tokenPrefix)
	parts := strings.Split(rest, ".")
	if !ok || len(parts) != 3 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) || !events.ValidToken(strings.ToLower(parts[2])) {
		return "", "", false
	}
	return events.Tenant(parts[0]), events.Principal(parts[1]), true
}

// A TokenChange adds or revokes a bearer token. To revoke a token, only Token.ID and Token.User
// need to be set.
type TokenChange struct {
	Token              events.Token `json:"token"`
	UserID             string       `json:"user_id,omitzero"` // identity of the token's owner
	Remove             bool         `json:"remove,omitzero"`
	events.Attribution              // requires log format 7
}
