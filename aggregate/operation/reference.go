package operation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

// effectRef is the format of a payload field that names another effect, such as the charge
// that a refund is about. The ledger looks it up for whoever asks, so it stands where policy
// and approvers see it: on an exposed member of the payload itself.
const effectRef = "effect-ref"

// Reference is a payload field that names an effect.
type Reference struct {
	Field  string
	Effect events.EffectID
}

// references are the fields of a schema that name effects.
func (c *compiler) references(input, exposes *node) (names []string) {
	if c.format < 2 && !c.proposed {
		return nil // a text like any other
	}
	var here []*node
	if input != nil && input.get("properties") != nil {
		for _, f := range input.get("properties").fields {
			if format := f.value.get("format"); format != nil && format.text == effectRef {
				names, here = append(names, f.name), append(here, format)
				if exposes == nil || !slices.Contains(exposes.words(), f.name) {
					c.fault(format, "it names another effect, so payload.%s must be in exposes", f.name)
				}
			}
		}
	}
	for _, format := range c.refs {
		switch {
		case c.format < 2:
			c.fault(format, "a log of format 1 cannot hold this format: run effectd ledger upgrade first")
		case !slices.Contains(here, format):
			c.fault(format, "%s can only stand on a member of the payload itself", effectRef)
		}
	}
	return names
}

// References are the effects that a payload names, in the order of the schema.
func (c *Contract) References(exposed map[string]any) (out []Reference) {
	for _, name := range c.refs {
		if id, ok := exposed[name].(string); ok {
			out = append(out, Reference{name, events.EffectID(id)})
		}
	}
	return out
}

// effectFormat checks what can be an id at all.
var effectFormat = &jsonschema.Format{Name: effectRef, Validate: func(v any) error {
	text, ok := v.(string)
	if !ok {
		return nil
	}
	if _, err := ulid.ParseStrict(text); err != nil || strings.ToUpper(text) != text {
		return fmt.Errorf("no id of an effect")
	}
	return nil
}}

// ReferenceFields returns the payload fields that name other effects, in the order of the schema.
func (c *Contract) ReferenceFields() []string { return slices.Clone(c.refs) }
