package operation

import (
	"strings"
	"time"

	"cel.dev/cel-go/cel"

	"github.com/effectd/effectd/events"
)

// Input is what one effect gives to the expressions of its contract.
type Input struct {
	Payload        Payload
	Precondition   events.Raw // nil when there is none
	Resource       string
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	ProviderRef    string // of an earlier answer; empty when none is known
	// Secret answers with the value of a declared secret. It is asked when a
	// header or body is built and when a response is scrubbed; nil knows none.
	Secret func(name string) (string, bool)
	// SentAt is the time of the claim, which queries read as sent_at. If it is zero, an expression
	// that reads it fails.
	SentAt time.Time
}

// scope resolves the variables of one evaluation. Which of them an expression
// may name was settled when it was compiled.
type scope struct {
	Input
	payload      any // as expressions see it
	precondition any
	response     *answer
	byRef, byKey bool // the effect was named by the service's reference, or by its own key or id
}

var _ cel.Activation = (*scope)(nil)

// scope is that of an effect; a precondition that is not JSON is absent.
func (c *Contract) scope(in Input) *scope {
	in.IdempotencyKey = c.KeySent(in.IdempotencyKey)
	s := &scope{Input: in, payload: in.Payload.value}
	if c.decimals {
		s.payload = decimals(s.payload, c.schema)
	}
	if len(in.Precondition) > 0 {
		s.precondition, _ = decode(in.Precondition)
	}
	return s
}

// responseScope returns the scope for expressions that read a response.
func (c *Contract) responseScope(r Response, in Input) *scope {
	s := c.scope(in)
	s.response = &answer{Response: r}
	return s
}

// ResolveName answers with the value of a variable.
func (s *scope) ResolveName(name string) (any, bool) {
	switch name {
	case "payload":
		return s.payload, true
	case "precondition":
		return s.precondition, true
	case "references":
		return s.Payload.references, s.Payload.references != nil
	case "sent_at":
		return s.SentAt.UTC(), !s.SentAt.IsZero()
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
		if v, ok := s.response.resolve(name); ok {
			return v, true
		}
	}
	if secret, ok := strings.CutPrefix(name, "secret."); ok && s.Secret != nil {
		return s.Secret(secret)
	}
	return nil, false
}

// Parent is nil: there is no outer scope.
func (s *scope) Parent() cel.Activation { return nil }
