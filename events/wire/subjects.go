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
	// CrossAccountPrefix begins the server's own name for the reply subject of a
	// request from another account.
	CrossAccountPrefix = "_R_."
	HeaderErrorCode    = "Nats-Service-Error-Code"
	HeaderError        = "Nats-Service-Error"
)

// APISubject is where a principal sends a command.
func APISubject(t events.Tenant, p events.Principal, v Verb) string {
	return APIPrefix + string(t) + "." + string(p) + "." + string(v)
}

// APIPattern is the subject on which a verb of every principal is served.
func APIPattern(v Verb) string { return APIPrefix + "*.*." + string(v) }

// RequestsSubject is where a principal puts requests into the intake.
func RequestsSubject(t events.Tenant, p events.Principal) string {
	return RequestPrefix + string(t) + "." + string(p)
}

// DeniedSubject is where denials of a tenant with a code are kept.
func DeniedSubject(t events.Tenant, c Code) string { return DeniedPrefix + string(t) + "." + string(c) }

// PayloadSubject is where the sealed payload with a salted digest is kept, and the
// reference to it in the log.
func PayloadSubject(t events.Tenant, sha events.Digest) string {
	return PayloadPrefix + string(t) + "." + string(sha)
}

// FeedSubject is where the feed has an event; "_" stands for what it does not name.
func FeedSubject(e *events.Event) string {
	tenant, operation := string(e.Tenant), string(e.Operation)
	tenant = cmp.Or(tenant, none)
	operation = cmp.Or(operation, none)
	return FeedPrefix + tenant + "." + operation + "." + string(e.Type)
}

const none = "_"

// ExecQueue is the one queue group of executors: whatever they subscribe, one of
// them is asked.
const ExecQueue = "executors"

// ExecSubject is where executors of an operation are asked.
func ExecSubject(t events.Tenant, o events.OperationName) string {
	return ExecPrefix + string(t) + "." + string(o)
}

// authority is the last token of the subjects on which executors ask.
const authority = "authority"

// AuthoritySubject is where executors of an operation ask whether the authority of what
// they are at work on still stands.
func AuthoritySubject(t events.Tenant, o events.OperationName) string {
	return ExecSubject(t, o) + "." + authority
}

// AuthorityPattern are those subjects of all operations.
const AuthorityPattern = ExecPrefix + "*.*." + authority

// AskedOf reads tenant and operation from an [AuthoritySubject].
func AskedOf(subject string) (events.Tenant, events.OperationName, bool) {
	parts := strings.Split(strings.TrimPrefix(subject, ExecPrefix), ".")
	if len(parts) != 3 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) {
		return "", "", false
	}
	return events.Tenant(parts[0]), events.OperationName(parts[1]), true
}

// NameOf is a part of a consumer's name that no two principals share: a hyphen
// within the tenant is written "=".
func NameOf(t events.Tenant, p events.Principal) string {
	return strings.ReplaceAll(string(t), "-", "=") + "-" + string(p)
}

// Inbox is the prefix of the inboxes of one principal, for
// nats.CustomInboxPrefix and --inbox-prefix.
func Inbox(t events.Tenant, p events.Principal) string {
	return InboxPrefix + string(t) + "." + string(p)
}

// CallerOf reads tenant and principal from a command's subject. The NATS server
// enforced who may publish there; a body is never believed about identity.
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
