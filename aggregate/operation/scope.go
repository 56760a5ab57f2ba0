package operation

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"

	"github.com/effectd/effectd/events"
)

// Input contains the data about an effect that is available to the contract's expressions.
type Input struct {
	Payload        Payload
	Precondition   events.Raw // nil if the effect has no precondition
	Resource       string
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	ProviderRef    string // from an earlier response; empty if unknown
	// Secret returns the value of a declared secret. The function is called when building a header
	// or body and when scrubbing a response. If Secret is nil, all secrets are unset.
	Secret func(name string) (string, bool)
	// SentAt is the time at which the effect was claimed. Queries can read it as `sent_at`. If
	// SentAt is zero, any expression that reads `sent_at` fails.
	SentAt time.Time
	// SentStatus is the status of the response to the send, if the rules read that response and none
	// of them matched. Otherwise it is 0. Query rules can read it as `sent_status`.
	SentStatus int64
	// Shredded is set if the payload no longer exists. Only rules that do not read it can then match.
	Shredded bool
	// Exposed is the log's copy of a protected payload's exposed fields. A contract with a rule for a return can still
	// read them after the shredding, because a payment can come back after its payload has expired.
	Exposed events.Raw
	// ConcealReference is required with Shredded. It returns the form of a provider reference that may be logged.
	ConcealReference func(string) string
	// FindsEarlierAttempts is set if a query can also find the record of an earlier attempt with the same key.
	FindsEarlierAttempts bool
	// IsAboutJob is set if a query asks for the result of a job that the service has accepted.
	IsAboutJob bool
	// IsClosed is set if the effect's version no longer takes new steps. Its unsafe rules then prove nothing.
	IsClosed bool
}

// A scope supplies the values of variables while an expression is being evaluated. The compiler has
// already checked that the expression uses only permitted variables.
type scope struct {
	Input
	payload      any // the payload, with its numbers converted for use in expressions
	precondition any
	response     *responseVars
	// byRef is set once an expression has read `provider_ref`. byKey is set once an expression has
	// read the effect's idempotency key or ID.
	byRef, byKey bool
	// collected is set if nothing is known about the effect. missed is set once an expression has
	// read a variable that is unavailable for that reason, or because the payload was shredded.
	collected, missed bool
	// exposes lists the fields that remain of a shredded payload. hasPayload is set while the current expression
	// reads no other.
	exposes        []string
	hasPayload     bool
	hasFailed      bool // the condition of the current rule could not be evaluated
	hasSkippedRule bool // that holds for a rule before the one that has matched
	// defect is set once the current expression has read a part of the response that has no value.
	defect string
	abort  abort
}

// An abort is the reason why an expression failed although the response may contain its value.
type abort struct {
	cause  string // completes a sentence about a rule; empty if nothing was aborted
	byBody bool   // the cause is the response, and not a limit
}

var _ cel.Activation = (*scope)(nil)

// newScope returns the scope for an effect. A precondition that is not valid JSON is treated as
// absent.
func (c *Contract) newScope(in Input) *scope {
	in.IdempotencyKey = c.KeySent(in.IdempotencyKey)
	s := &scope{Input: in, payload: in.Payload.value}
	if in.Shredded && c.hasReturnRule {
		if exposed, err := ParsePayload(in.Exposed); err == nil {
			s.payload, s.exposes = exposed.value, c.Exposes
		}
	}
	if c.decimals {
		s.payload = coerceNumbers(s.payload, c.schema)
	}
	if len(in.Precondition) > 0 {
		s.precondition, _ = decode(in.Precondition)
	}
	return s
}

// newResponseScope returns the scope for expressions that read a response.
func (c *Contract) newResponseScope(r Response, in Input) *scope {
	s := c.newScope(in)
	s.response = &responseVars{Response: r}
	s.response.wantsRange = r.Status == 206 && slices.ContainsFunc(c.requests(), func(q *request) bool { return q.hasHeader("Range") })
	return s
}

// effectVariables lists the variables whose values come from the effect's record.
var effectVariables = []string{"payload", "precondition", "references", "sent_at", "resource", "effect_id", "idempotency_key", "provider_ref"}

// ResolveName returns the value of a variable.
func (s *scope) ResolveName(name string) (any, bool) {
	isShredded, isCollected := s.Shredded && name == "payload" && !s.hasPayload, s.collected && slices.Contains(effectVariables, name)
	if isShredded || isCollected {
		s.missed = true
		return nil, false
	}
	switch name {
	case "payload":
		return s.payload, true
	case "precondition":
		return s.precondition, true
	case "references":
		return s.Payload.references, s.Payload.references != nil
	case "sent_at":
		return s.SentAt.UTC(), !s.SentAt.IsZero()
	case "sent_status":
		return s.SentStatus, true
	case "resource":
		return s.Resource, true
	case "effect_id":
		s.byKey = true
		return string(s.EffectID), true
	case "idempotency_key":
		s.byKey = true
		return string(s.IdempotencyKey), true
	case "provider_ref":
		s.byRef = true
		return s.ProviderRef, true
	}
	if s.response != nil {
		// A webhook's `request.*` variables are resolved as the corresponding `response.*`
		// variables.
		if member, ok := strings.CutPrefix(name, "request."); ok {
			name = "response." + member
		}
		v, defect, ok := s.response.resolve(name)
		if ok {
			return v, true
		}
		s.defect = cmp.Or(s.defect, defect)
	}
	if secret, ok := strings.CutPrefix(name, "secret."); ok && s.Secret != nil {
		return s.Secret(secret)
	}
	return nil, false
}

// Parent returns nil, because there is no outer scope.
func (s *scope) Parent() cel.Activation { return nil }
