package operation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

// effectRefFormatName is the JSON Schema format that marks a payload field as a reference to
// another effect. For example, a refund can refer to the charge that it reverses. Because the
// ledger resolves the reference on the caller's behalf, the field must be at the top level of the
// payload, and must be exposed to the policy and to approvers.
const effectRefFormatName = "effect-ref"

// A Reference is a payload field that refers to an effect.
type Reference struct {
	Field  string
	Effect events.EffectID
}

// parseReferenceFields returns the fields of a schema that refer to effects.
func (c *compiler) parseReferenceFields(input, exposes *node) (names []string) {
	if c.format < 2 && !c.proposed {
		return nil // log format 1 treats such fields as ordinary strings
	}
	var here []*node
	if input != nil && input.get("properties") != nil {
		for _, f := range input.get("properties").fields {
			if format := f.value.get("format"); format != nil && format.text == effectRefFormatName {
				names, here = append(names, f.name), append(here, format)
				if exposes == nil || !slices.Contains(exposes.stringValues(), f.name) {
					c.errorf(format, "payload.%s refers to another effect, so it must be listed in \"exposes\"", f.name)
				}
			}
		}
	}
	for _, format := range c.refs {
		switch {
		case c.format < 2:
			c.errorf(format, "references to other effects are not supported in log format 1; to upgrade the log, "+
				"run effectd ledger upgrade")
		case !slices.Contains(here, format):
			c.errorf(format, "the format %s is only allowed on a top-level field of the payload", effectRefFormatName)
		}
	}
	return names
}

// References returns the effects that a payload refers to, in schema order.
func (c *Contract) References(exposed map[string]any) (out []Reference) {
	for _, name := range c.refs {
		if id, ok := exposed[name].(string); ok {
			out = append(out, Reference{name, events.EffectID(id)})
		}
	}
	return out
}

// effectRefFormat validates the syntax of an effect ID.
var effectRefFormat = &jsonschema.Format{Name: effectRefFormatName, Validate: func(v any) error {
	text, ok := v.(string)
	if !ok {
		return nil
	}
	if _, err := ulid.ParseStrict(text); err != nil || strings.ToUpper(text) != text {
		return fmt.Errorf("not a valid effect ID")
	}
	return nil
}}

// ReferenceFields returns the payload fields that refer to other effects, in schema order.
func (c *Contract) ReferenceFields() []string { return slices.Clone(c.refs) }
