package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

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
		for name, text := range map[string]string{"provider_ref": r.ProviderRef, "operation": string(r.Operation), "resource": r.Resource, "outcome": string(r.Outcome)} {
			if text != "" {
				members[name] = text
			}
		}
		if len(r.Cost) > 0 {
			cost := make(map[string]any, len(r.Cost))
			for unit, amount := range r.Cost {
				cost[string(unit)] = amount
			}
			members["cost"] = cost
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
	inCondition   bool // the expression is a condition, which is unmet if it needs an absent value
}

// ReadsReferences reports whether any expression uses the `references` variable.
func (c *Contract) ReadsReferences() bool { return len(c.referenceUses) > 0 }

// RequiredValues returns the sorted names of the values that the contract reads from the effect
// that `field` refers to, apart from those that only its conditions read.
func (c *Contract) RequiredValues(field string) (names []string) {
	for _, use := range c.referenceUses {
		if use.field == field && use.member != "" && !use.inCondition {
			names = append(names, use.member)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// BoundValues returns the values that the binding must contain, given all values of the effect that
// `field` refers to. It omits the values that no expression reads.
func (c *Contract) BoundValues(field string, all events.Reference) events.Reference {
	bound := events.Reference{EffectID: all.EffectID}
	for _, use := range c.referenceUses {
		if use.field != field {
			continue
		}
		switch use.member {
		case "provider_ref":
			bound.ProviderRef = all.ProviderRef
		case "result":
			bound.Result = all.Result
		case "operation":
			bound.Operation = all.Operation
		case "resource":
			bound.Resource = all.Resource
		case "cost":
			bound.Cost = all.Cost
		case "outcome":
			bound.Outcome = all.Outcome
		}
	}
	return bound
}

// ReliesOnReferences reports whether a contradiction or a correction of a referenced effect stops
// an effect of this contract. That is the case if the contract has conditions, or reads a cost or an
// outcome.
func (c *Contract) ReliesOnReferences() bool {
	return len(c.refs) > 0 && len(c.conditions) > 0 ||
		slices.ContainsFunc(c.referenceUses, func(use referenceUse) bool { return use.member == "cost" || use.member == "outcome" })
}

// CheckReferences returns an error if a referenced effect is missing a value that the contract
// needs. A value is optional if an expression tests for the value with `has()` or selects it with
// `.?`.
func (c *Contract) CheckReferences(p Payload) error {
	fields, _ := p.value.(map[string]any)
	for _, use := range c.referenceUses {
		id, named := fields[use.field].(string)
		if !named || use.member == "" || use.inCondition || slices.Contains(c.referenceUses, referenceUse{field: use.field, member: use.member, guarded: true}) {
			continue
		}
		values, _ := p.references[use.field].(map[string]any)
		if _, ok := values[use.member]; !ok {
			return fmt.Errorf("payload.%s refers to effect %s, which does not have the %s that the operation requires", use.field, id, use.member)
		}
	}
	return nil
}

// referenceMembers returns the values of a reference that expressions can read.
func (l *exprCompiler) referenceMembers() []string {
	if l.format < 4 {
		return []string{"provider_ref", "result"}
	}
	return []string{"provider_ref", "result", "operation", "resource", "cost", "outcome"}
}

// recordReferenceUses validates and records an expression's uses of the `references` variable.
func (l *exprCompiler) recordReferenceUses(uses []variableUse) error {
	for _, use := range uses {
		switch path := use.path; {
		case path[0] != "references":
		case len(path) > 1 && !slices.Contains(l.refs, path[1]):
			return fmt.Errorf("references.%s: the input schema does not have a field with this name and \"format: %s\"", path[1], effectRefFormatName)
		case len(path) == 2 && use.tested:
			l.referenceUses = append(l.referenceUses, referenceUse{field: path[1]})
		case len(path) > 2 && slices.Contains(l.referenceMembers(), path[2]):
			l.referenceUses = append(l.referenceUses, referenceUse{field: path[1], member: path[2], guarded: use.optional || use.tested})
		default:
			return errors.New("a reference must have the form references.MEMBER.VALUE, where VALUE is one of " + strings.Join(l.referenceMembers(), ", "))
		}
	}
	return nil
}
