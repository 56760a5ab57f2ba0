package wire

import (
	"cmp"
	"strings"

	"github.com/effectd/effectd/events"
)

// These constants are the names of the NATS streams, subjects and headers that effectd uses
// (specification sections 4, 6, 12).
const (
	LogStream      = "EFFECTS"
	LogSubject     = "effects.log"
	RequestStream  = "EFFECT_REQUESTS"
	FeedStream     = "EFFECT_FEED"
	DenialStream   = "EFFECT_DENIALS"
	PayloadStream  = "EFFECT_PAYLOADS"
	ResponseStream = "EFFECT_RESPONSES"
	HeadStream     = "EFFECT_HEADS"
	HeadSubject    = "effects.head" // signed heads of the log (specification section 17)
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

// PayloadSubject returns the subject under which an encrypted payload is stored, given the
// payload's salted digest. The log uses this subject to refer to the payload.
func PayloadSubject(t events.Tenant, sha events.Digest) string {
	return PayloadPrefix + string(t) + "." + string(sha)
}

// FeedSubject returns the subject on which e is published to the feed. If the event does not have a
// tenant or an operation, "_" is used in its place.
func FeedSubject(e *events.Event) string {
	tenant, operation := string(e.Tenant), string(e.Operation)
	tenant = cmp.Or(tenant, placeholderToken)
	operation = cmp.Or(operation, placeholderToken)
	return FeedPrefix + tenant + "." + operation + "." + string(e.Type)
}

const placeholderToken = "_"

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

// NameOf returns a string that uniquely identifies a principal, for use in consumer names. It joins
// the tenant and principal with a hyphen, after replacing any hyphens in the tenant with "=" to
// keep the result unambiguous.
func NameOf(t events.Tenant, p events.Principal) string {
	return strings.ReplaceAll(string(t), "-", "=") + "-" + string(p)
}

// Inbox returns a principal's inbox prefix. Pass it to `nats.CustomInboxPrefix`, or to the NATS
// CLI's `--inbox-prefix` flag.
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
