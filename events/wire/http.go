package wire

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// Constants of the HTTP API (SPEC 20).
const (
	// HTTPPrefix is followed by the verb in the path of a request.
	HTTPPrefix = "/v1/"
	// HTTPHeaderError contains the code of a refusal. It distinguishes a refusal by the ledger from
	// an error page of a proxy.
	HTTPHeaderError = "Effectd-Error"
	// MaxHTTPBody is the maximum size of a request or a reply, in bytes. It equals the maximum size
	// of a NATS message.
	MaxHTTPBody = 2 << 20
)

const tokenPrefix = "effectd."

// BearerToken returns a token of the form effectd.TENANT.NAME.SECRET. The names tell a client which
// user it acts as. A node ignores them, and looks up the digest of the whole token.
func BearerToken(t events.Tenant, p events.Principal, secret string) string {
	return tokenPrefix + string(t) + "." + string(p) + "." + secret
}

// UserOfToken returns the user in a [BearerToken]. It reports false if token has another form.
func UserOfToken(token string) (events.Tenant, events.Principal, bool) {
	rest, ok := strings.CutPrefix(token, tokenPrefix)
	parts := strings.Split(rest, ".")
	if !ok || len(parts) != 3 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) || !events.ValidToken(strings.ToLower(parts[2])) {
		return "", "", false
	}
	return events.Tenant(parts[0]), events.Principal(parts[1]), true
}

// A TokenChange adds or revokes a bearer token. To revoke one, only its ID and User are needed.
type TokenChange struct {
	Token  events.Token `json:"token"`
	UserID string       `json:"user_id,omitzero"` // the identity of the user who gets the token
	Remove bool         `json:"remove,omitzero"`
}
