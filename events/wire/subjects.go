package wire

import (
	"cmp"
	"strings"

	"github.com/effectd/effectd/events"
)

// Streams and subjects (SPEC 4, 6, 12).
const (
	LogStream      = "EFFECTS"
	LogSubject     = "effects.log"
	RequestStream  = "EFFECT_REQUESTS"
	FeedStream     = "EFFECT_FEED"
	DenialStream   = "EFFECT_DENIALS"
	PayloadStream  = "EFFECT_PAYLOADS"
	ResponseStream = "EFFECT_RESPONSES"
	HeadStream     = "EFFECT_HEADS"
	HeadSubject    = "effects.head" // signed heads of the log (SPEC 17)
	APIPrefix      = "effects.api."
	RequestPrefix  = "effects.requests."
	DeniedPrefix   = "effects.denied."
	PayloadPrefix  = "effects.payload."
	FeedPrefix     = "effects.event."
	NodePrefix     = "effects.node."
	ExecPrefix     = "effects.exec."
	ServiceName    = "effectd"
	InboxPrefix    = "_INBOX."
	// CrossAccountPrefix is the prefix of the reply subjects that the server assigns to requests
	// from another account.
	CrossAccountPrefix = "_R_."
	HeaderErrorCode    = "Nats-Service-Error-Code"
	HeaderError        = "Nats-Service-Error"
)

// APISubject returns the subject on which a principal sends requests for a verb.
func APISubject(t events.Tenant, p events.Principal, v Verb) string {
	return APIPrefix + string(t) + "." + string(p) + "." + string(v)
}

// APIPattern returns the wildcard subject that matches a verb for all principals.
func APIPattern(v Verb) string { return APIPrefix + "*.*." + string(v) }

// RequestsSubject returns the subject on which a principal queues requests.
func RequestsSubject(t events.Tenant, p events.Principal) string {
	return RequestPrefix + string(t) + "." + string(p)
}

// DeniedSubject returns the subject for a tenant's denials with the given code.
func DeniedSubject(t events.Tenant, c Code) string { return DeniedPrefix + string(t) + "." + string(c) }

// PayloadSubject returns the subject of the sealed payload with the given salted digest. The log
// refers to the payload by this subject.
func PayloadSubject(t events.Tenant, sha events.Digest) string {
	return PayloadPrefix + string(t) + "." + string(sha)
}

// FeedSubject returns the feed subject of an event. A missing tenant or operation becomes "_".
func FeedSubject(e *events.Event) string {
	tenant, operation := string(e.Tenant), string(e.Operation)
	tenant = cmp.Or(tenant, none)
	operation = cmp.Or(operation, none)
	return FeedPrefix + tenant + "." + operation + "." + string(e.Type)
}

const none = "_"

// ExecQueue is the queue group that all executors join, so that each request is delivered to only
// one executor.
const ExecQueue = "executors"

// ExecSubject returns the subject on which the executors of an operation receive requests.
func ExecSubject(t events.Tenant, o events.OperationName) string {
	return ExecPrefix + string(t) + "." + string(o)
}

// authorityToken is the last token of an [AuthoritySubject].
const authorityToken = "authority"

// AuthoritySubject returns the subject on which the executors of an operation check whether an
// effect is still authorized.
func AuthoritySubject(t events.Tenant, o events.OperationName) string {
	return ExecSubject(t, o) + "." + authorityToken
}

// AuthorityPattern matches the authority subjects of all operations.
const AuthorityPattern = ExecPrefix + "*.*." + authorityToken

// AskedOf parses the tenant and operation from an [AuthoritySubject].
func AskedOf(subject string) (events.Tenant, events.OperationName, bool) {
	parts := strings.Split(strings.TrimPrefix(subject, ExecPrefix), ".")
	if len(parts) != 3 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) {
		return "", "", false
	}
	return events.Tenant(parts[0]), events.OperationName(parts[1]), true
}

// NameOf returns a string that is unique to a principal, for use in consumer names. Hyphens in the
// tenant are replaced with "=".
func NameOf(t events.Tenant, p events.Principal) string {
	return strings.ReplaceAll(string(t), "-", "=") + "-" + string(p)
}

// Inbox returns a principal's inbox prefix, for nats.CustomInboxPrefix and --inbox-prefix.
func Inbox(t events.Tenant, p events.Principal) string {
	return InboxPrefix + string(t) + "." + string(p)
}

// CallerOf parses the tenant and principal from a request's subject. The NATS server authorizes the
// subject, so it is the only trusted source of the caller's identity.
func CallerOf(subject string) (events.Tenant, events.Principal, bool) {
	rest, ok := strings.CutPrefix(subject, APIPrefix)
	if !ok {
		return "", "", false
	}
	parts := strings.Split(rest, ".")
	if len(parts) != 4 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) {
		return "", "", false
	}
	return events.Tenant(parts[0]), events.Principal(parts[1]), true
}
