package operation

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Findings returns everything that [Examine] reports about the contract.
func (c *Contract) Findings() []Fault { return c.toFaults(Examine(c).Doubts) }

// Unevaluable returns an error for each expression of the resource, the business key, the cost and
// the requests that can never be evaluated. It is stricter about evidence than [Examine], because
// a sample that fails does not prove that a real payload fails.
func (c *Contract) Unevaluable() Faults {
	x, samples := newExaminer(c)
	if len(samples) == 0 {
		return nil
	}
	var always []Doubt
	for i, s := range samples {
		x.out.Doubts, x.unevaluable = nil, nil
		x.checkResourceKeyAndCost(s)
		x.checkRequests(s)
		if i == 0 {
			always = x.out.Doubts
		}
		always = slices.DeleteFunc(always, func(d Doubt) bool { return !slices.Contains(x.unevaluable, d.Key) })
		if len(always) == 0 {
			break
		}
	}
	always = slices.DeleteFunc(always, func(d Doubt) bool { return x.canSucceedWithOtherInput(x.find(d.Key), samples[0]) })
	for i := range always {
		always[i].Next += `; if the expression is right, add a payload for which it works to "examples" in the input schema`
	}
	return c.toFaults(append(always, x.findInvalidCosts(samples[0])...))
}

// findInvalidCosts finds the cost expressions that have a value, but never one that is an amount.
func (x *examiner) findInvalidCosts(baseline sample) []Doubt {
	x.out.Doubts = nil
	for _, term := range x.cost {
		value, err := term.program.eval(x.newScope(Input{Payload: baseline.Payload}))
		if err != nil {
			continue
		}
		key := "cost." + string(term.unit)
		_, isAmount := toAmount(value)
		isNumber := slices.Contains([]ref.Type{types.IntType, types.UintType, types.DoubleType}, value.Type())
		switch e := x.parseExpressions(term.source); {
		case !isAmount && len(term.program.uses) == 0:
			x.add(key, "the cost is never an integer from 0 to 2^53−1", "change the expression", false)
		case !isNumber && len(e) == 1 && x.dependsOnlyOnTypes(e[0], baseline):
			x.add(key, "the cost has type "+value.Type().TypeName()+" for every payload, but must be a number",
				"use a numeric field, or convert a string of digits with int(…)", false)
		}
	}
	return x.out.Doubts
}

// canSucceedWithOtherInput reports whether a setting that failed for every sample may have failed
// only because the samples are poor. For example, int(payload.amount) fails for a generated string.
func (x *examiner) canSucceedWithOtherInput(setting *node, baseline sample) bool {
	if setting == nil {
		return true
	}
	all := x.parseExpressions(setting.text)
	return !slices.ContainsFunc(all, x.readsMissingField) &&
		(len(all) == 0 || slices.ContainsFunc(all, func(e ast.Expr) bool { return !x.dependsOnlyOnTypes(e, baseline) }))
}

// parseExpressions returns the expressions of a setting, which is a template or one expression. It
// returns nil if it cannot parse them.
func (x *examiner) parseExpressions(text string) (all []ast.Expr) {
	env := cachedEnv(payloadVars, x.Format)
	if whole, issues := env.Parse(text); issues.Err() == nil && len(findVariableUses(whole.NativeRep())) > 0 {
		return []ast.Expr{whole.NativeRep().Expr()}
	}
	pieces, _ := splitTemplate(text)
	for _, piece := range pieces {
		if piece.source == "" {
			continue
		}
		parsed, issues := env.Parse(piece.source)
		if issues.Err() != nil {
			return nil
		}
		all = append(all, parsed.NativeRep().Expr())
	}
	return all
}

// readsMissingField reports whether every evaluation of e reads a field that the schema rules out.
func (x *examiner) readsMissingField(e ast.Expr) bool {
	if path, ok := payloadPath(e); ok {
		_, isMissing := x.schemasAt(path)
		return isMissing
	}
	operands := operandsOf(e)
	switch e.AsCall().FunctionName() {
	case operators.Conditional:
		return x.readsMissingField(operands[0]) || x.readsMissingField(operands[1]) && x.readsMissingField(operands[2])
	case operators.LogicalAnd, operators.LogicalOr: // either operand can absorb the other's error
		return x.readsMissingField(operands[0]) && x.readsMissingField(operands[1])
	case "or", "orValue":
		return x.readsMissingField(operands[0])
	}
	return slices.ContainsFunc(operands, x.readsMissingField)
}

// dependsOnlyOnTypes reports whether the baseline shows how e behaves for every payload that has
// the fields: whether it fails, and which type its result has.
func (x *examiner) dependsOnlyOnTypes(e ast.Expr, baseline sample) bool {
	if path, ok := payloadPath(e); ok {
		value := baseline.value
		for _, name := range path {
			object, _ := value.(map[string]any)
			value = object[name]
		}
		schemas, _ := x.schemasAt(path)
		return value != nil && slices.ContainsFunc(schemas, allowsOneType)
	}
	operands := operandsOf(e)
	switch e.Kind() {
	case ast.IdentKind:
		return identName(e) != "precondition" && identName(e) != "references" // they have no schema
	case ast.ComprehensionKind:
		return false
	case ast.CallKind:
		switch e.AsCall().FunctionName() {
		case operators.Add, operators.Subtract, operators.Multiply, operators.Negate:
		case operators.Divide, operators.Modulo:
			if operands[1].Kind() != ast.LiteralKind {
				return false
			}
		default:
			return false
		}
	}
	return !slices.ContainsFunc(operands, func(o ast.Expr) bool { return !x.dependsOnlyOnTypes(o, baseline) })
}

// payloadPath returns the field names of an expression such as payload.a["b"].
func payloadPath(e ast.Expr) (path []string, ok bool) {
	operand, name, isOptional := splitFieldSelection(e)
	if operand == nil {
		return nil, e.Kind() == ast.IdentKind && identName(e) == "payload"
	}
	path, ok = payloadPath(operand)
	return append(path, name), ok && !isOptional && !e.AsSelect().IsTestOnly()
}

// operandsOf returns the direct subexpressions of e, except for the body of a loop.
func operandsOf(e ast.Expr) (operands []ast.Expr) {
	switch e.Kind() {
	case ast.SelectKind:
		operands = append(operands, e.AsSelect().Operand())
	case ast.CallKind:
		if e.AsCall().IsMemberFunction() {
			operands = append(operands, e.AsCall().Target())
		}
		operands = append(operands, e.AsCall().Args()...)
	case ast.ListKind:
		operands = e.AsList().Elements()
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			operands = append(operands, entry.AsMapEntry().Key(), entry.AsMapEntry().Value())
		}
	case ast.ComprehensionKind:
		operands = append(operands, e.AsComprehension().IterRange())
	}
	return operands
}

// schemasAt returns schemas that the payload's field at path must all satisfy, or reports that the
// payload has no such field.
func (x *examiner) schemasAt(path []string) (schemas []*jsonschema.Schema, isMissing bool) {
	schemas = withConjuncts(x.schema)
	for _, name := range path {
		if x.rulesOut(schemas, name) {
			return nil, true
		}
		var members []*jsonschema.Schema
		for _, s := range schemas {
			members = append(members, s.Properties[name])
		}
		schemas = withConjuncts(members...)
	}
	return schemas, false
}

// rulesOut reports whether a value that satisfies the schemas has no field with the given name. A
// field that the schemas omit from an object whose fields they list counts as a mistake, unless
// they expressly allow other fields.
func (x *examiner) rulesOut(schemas []*jsonschema.Schema, name string) bool {
	allows := func(s *jsonschema.Schema) bool {
		return s.AdditionalProperties == true || slices.ContainsFunc(memberSchemas([]*jsonschema.Schema{s}, name),
			func(member *jsonschema.Schema) bool { return member != nil && (member.Bool == nil || *member.Bool) })
	}
	related := slices.Clone(schemas)
	for _, s := range schemas {
		if s.Types != nil && !slices.Contains(s.Types.ToStrings(), "object") || s.AdditionalProperties == false && !allows(s) {
			return true
		}
		related = append(related, withConjuncts(slices.Concat(s.AnyOf, s.OneOf)...)...)
	}
	return slices.ContainsFunc(related, func(s *jsonschema.Schema) bool { return len(s.Properties) > 0 }) &&
		!slices.ContainsFunc(related, allows) && !mentionsName(x.root.get("input"), name)
}

// withConjuncts returns the schemas that are not nil, and those in their `$ref` and `allOf`.
func withConjuncts(schemas ...*jsonschema.Schema) (all []*jsonschema.Schema) {
	for next := slices.Clone(schemas); len(next) > 0; next = next[1:] {
		if s := next[0]; s != nil && !slices.Contains(all, s) {
			all, next = append(all, s), append(append(next, s.Ref), s.AllOf...)
		}
	}
	return all
}

// allowsOneType reports whether all values that s allows, other than null, have the same type.
func allowsOneType(s *jsonschema.Schema) bool {
	return s.Types != nil && len(slices.DeleteFunc(s.Types.ToStrings(), func(name string) bool { return name == "null" })) == 1 ||
		s.Enum != nil && !slices.ContainsFunc(s.Enum.Values, func(v any) bool { _, isString := v.(string); return !isString })
}

// mentionsName reports whether name is a key or a value anywhere in n.
func mentionsName(n *node, name string) bool {
	return n != nil && (n.text == name ||
		slices.ContainsFunc(n.fields, func(f field) bool { return f.name == name || mentionsName(f.value, name) }) ||
		slices.ContainsFunc(n.items, func(item *node) bool { return mentionsName(item, name) }))
}
