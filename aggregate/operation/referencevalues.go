package operation

import (
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// WithReferences returns a copy of p that includes the values of the effects that p refers to.
// Expressions access these values through the `references` variable. An empty value is treated as
// missing, so an expression that reads it fails.
//
// Every function that evaluates expressions, including [Contract.Resource] and [Contract.Bound],
// gets these values from its payload argument.
func (p Payload) WithReferences(values events.References) Payload {
	p.references = make(map[string]any, len(values))
	for field, r := range values {
		members := map[string]any{}
		if r.ProviderRef != "" {
			members["provider_ref"] = r.ProviderRef
		}
		if result, ok := decodeLenient(r.Result); ok {
			members["result"] = result
		}
		p.references[field] = members
	}
	return p
}

// A referenceUse records that some expression reads references.FIELD.MEMBER.
type referenceUse struct {
	field, member string
	guarded       bool // the expression handles the case that the value is absent
}

// ReadsReferences reports whether any expression uses the `references` variable.
func (c *Contract) ReadsReferences() bool { return len(c.referenceUses) > 0 }

// ReadsReference reports whether the contract's expressions use the provider reference and the
// result of the effect that `field` refers to. Only the values that are used need to be included in
// the binding.
func (c *Contract) ReadsReference(field string) (providerRef, result bool) {
	for _, use := range c.referenceUses {
		if use.field == field {
			providerRef = providerRef || use.member == "provider_ref"
			result = result || use.member == "result"
		}
	}
	return providerRef, result
}

// CheckReferences returns an error if a referenced effect is missing a value that the contract
// needs. A value is optional if an expression tests for the value with `has()` or selects it with
// `.?`.
func (c *Contract) CheckReferences(p Payload) error {
	fields, _ := p.value.(map[string]any)
	for _, use := range c.referenceUses {
		id, named := fields[use.field].(string)
		if !named || use.member == "" || slices.Contains(c.referenceUses, referenceUse{use.field, use.member, true}) {
			continue
		}
		values, _ := p.references[use.field].(map[string]any)
		if _, ok := values[use.member]; !ok {
			return fmt.Errorf("payload.%s refers to effect %s, which does not have the %s that the operation requires", use.field, id, use.member)
		}
	}
	return nil
}

var referenceMembers = []string{"provider_ref", "result"}

// recordReferenceUses validates and records an expression's uses of the `references` variable.
func (l *exprCompiler) recordReferenceUses(uses []variableUse) error {
	for _, use := range uses {
		switch path := use.path; {
		case path[0] != "references":
		case len(path) > 1 && !slices.Contains(l.refs, path[1]):
			return fmt.Errorf("references.%s: the input schema does not have a field with this name and \"format: %s\"", path[1], effectRefFormatName)
		case len(path) == 2 && use.tested:
			l.referenceUses = append(l.referenceUses, referenceUse{field: path[1]})
		case len(path) > 2 && slices.Contains(referenceMembers, path[2]):
			l.referenceUses = append(l.referenceUses, referenceUse{path[1], path[2], use.optional || use.tested})
		default:
			return errors.New("a reference must have the form references.MEMBER.provider_ref or references.MEMBER.result")
		}
	}
	return nil
}
