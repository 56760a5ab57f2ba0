package probe

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// NewInput validates a payload as the ledger would, and returns an input with the payload and its
// resource. The caller must supply the values of any referenced effects. The input's idempotency
// key and secrets are left unset.
func NewInput(c *operation.Contract, raw events.Raw, references events.References) (in operation.Input, err error) {
	if c.Kind != operation.KindHTTP {
		return in, fmt.Errorf("operation %s uses the %s adapter, but this command supports only the http adapter", c.Name, c.Kind)
	}
	payload, err := operation.ParsePayload(raw)
	if err != nil {
		return in, err
	}
	if err := c.Validate(payload); err != nil {
		return in, err
	}
	in.Payload = payload.WithReferences(references)
	if err := c.CheckKnownConditions(in.Payload); err != nil {
		return in, fmt.Errorf("a ledger would refuse this payload and these --references with condition_unmet: %w", err)
	}
	if c.CheckReferences(in.Payload) != nil {
		// Do not return the error from CheckReferences. That error claims that the referenced
		// effect does not have the value, which we cannot know without a ledger.
		return in, fmt.Errorf("the operation uses values from another effect, but this command does not have access to a "+
			"ledger; pass the values with --references '%s'", formatReferencesExample(c))
	}
	if _, err := c.Bound(in.Payload); err != nil {
		return in, err
	}
	in.Resource, err = c.Resource(in.Payload)
	return in, err
}

// formatReferencesExample returns an example argument for --references, with a placeholder for each
// referenced value that c reads.
func formatReferencesExample(c *operation.Contract) string {
	var fields []string
	for _, field := range c.ReferenceFields() {
		var members []string
		for _, name := range c.RequiredValues(field) {
			placeholder := `"…"`
			if name == "result" || name == "cost" {
				placeholder = "…"
			}
			members = append(members, fmt.Sprintf("%q: %s", name, placeholder))
		}
		if members != nil {
			fields = append(fields, fmt.Sprintf("%q: {%s}", field, strings.Join(members, ", ")))
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// WithNewKey returns a copy of the input with a random effect ID, a random idempotency key and the
// current time, as if for a new effect.
func WithNewKey(in operation.Input) operation.Input {
	in.SentAt = time.Now()
	in.EffectID = events.EffectID(ulid.MustNew(ulid.Timestamp(in.SentAt), rand.Reader).String())
	in.IdempotencyKey = events.IdempotencyKey("ek_" + events.DigestBytes([]byte(rand.Text())))
	return in
}
