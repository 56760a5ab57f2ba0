package probe

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// NewInput validates a payload as the ledger would, and returns it with its resource. references has
// the values of the effects that the payload names. The result has no key and no secrets yet.
func NewInput(c *operation.Contract, raw events.Raw, references events.References) (in operation.Input, err error) {
	if c.Kind != operation.KindHTTP {
		return in, fmt.Errorf("operation %s has adapter kind %s; only kind http is supported", c.Name, c.Kind)
	}
	payload, err := operation.ParsePayload(raw)
	if err != nil {
		return in, err
	}
	if err := c.Validate(payload); err != nil {
		return in, err
	}
	in.Payload = payload.WithReferences(references)
	if err := c.CheckReferences(in.Payload); err != nil {
		return in, fmt.Errorf(`%w; pass it with --references '{"MEMBER": {"provider_ref": "…"}}'`, err)
	}
	if _, err := c.Bound(in.Payload); err != nil {
		return in, err
	}
	in.Resource, err = c.Resource(in.Payload)
	return in, err
}

// WithNewKey returns in as a new effect that is sent now, with a random id and idempotency key.
func WithNewKey(in operation.Input) operation.Input {
	in.SentAt = time.Now()
	in.EffectID = events.EffectID(ulid.MustNew(ulid.Timestamp(in.SentAt), rand.Reader).String())
	in.IdempotencyKey = events.IdempotencyKey("ek_" + events.DigestBytes([]byte(rand.Text())))
	return in
}
