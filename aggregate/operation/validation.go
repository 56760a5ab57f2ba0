package operation

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// A validation holds the state for checking one payload against a schema. It applies each subschema
// to each value at most once, and enforces a limit on the total work (invariant O15). We cannot
// rely on the schema library's own traversal, because it does not memoize results or limit its
// work, and so takes exponential time on a recursive `oneOf`.
type validation struct {
	graph     *schemaGraph
	left      int64 // remaining steps; negative once the limit is exceeded
	depthLeft int
	// a nil result means that the evaluation is still in progress
	memo   map[schemaApplication]*schemaResult
	cycles int // number of reference cycles found so far
}

type schemaApplication struct {
	schema *subschema
	value  *instance
	scope  *dynamicScope
}

// An instance is a JSON value in the payload, together with its location.
type instance struct {
	value  any
	parent *instance
	name   string // field name, if the parent is an object
	index  int    // item index, if the parent is an array

	children []instance // object fields sorted by name, or array items; filled in lazily by expand
	cost     int64      // cached valueCost of the value; zero until first needed
}

// expand returns the fields or items of v.
func (v *instance) expand() []instance {
	if v.children != nil {
		return v.children
	}
	switch value := v.value.(type) {
	case map[string]any:
		v.children = make([]instance, len(value))
		for i, name := range slices.Sorted(maps.Keys(value)) {
			v.children[i] = instance{value: value[name], parent: v, name: name}
		}
	case []any:
		v.children = make([]instance, len(value))
		for i, item := range value {
			v.children[i] = instance{value: item, parent: v, index: i}
		}
	}
	return v.children
}

func (v *instance) comparisonCost() int64 {
	if v.cost == 0 {
		v.cost = valueCost(v.value)
	}
	return v.cost
}

// newDerivedInstance returns an instance for a value derived from v, such as a field name or a
// string's decoded content. The instance has the same location as v.
func (v *instance) newDerivedInstance(value any) *instance {
	return &instance{value: value, parent: v.parent, name: v.name, index: v.index}
}

func (v *instance) path() (path []string) {
	for ; v.parent != nil; v = v.parent {
		if _, isItem := v.parent.value.([]any); isItem {
			path = append(path, strconv.Itoa(v.index))
		} else {
			path = append(path, v.name)
		}
	}
	slices.Reverse(path)
	return path
}

// A dynamicScope is the chain of schema resources that the validation has entered, innermost first.
// It includes only resources that have dynamic anchors. Scopes are interned, so they can be
// compared by pointer.
type dynamicScope struct {
	resource *schemaResource
	outer    *dynamicScope
	inner    map[*schemaResource]*dynamicScope
}

func (d *dynamicScope) enter(r *schemaResource) *dynamicScope {
	for s := d; s != nil; s = s.outer {
		if s.resource == r {
			return d
		}
	}
	if d.inner == nil {
		d.inner = map[*schemaResource]*dynamicScope{}
	}
	if d.inner[r] == nil {
		d.inner[r] = &dynamicScope{resource: r, outer: d}
	}
	return d.inner[r]
}

// resolve returns the target of a $dynamicRef, which is the outermost schema that declares the
// referenced anchor.
func (d *dynamicScope) resolve(ref *jsonschema.DynamicRef) *jsonschema.Schema {
	target := ref.Ref
	if ref.Anchor == "" || target.DynamicAnchor != ref.Anchor {
		return target
	}
	for ; d.resource != nil; d = d.outer {
		if s := d.resource.anchors[ref.Anchor]; s != nil {
			target = s
		}
	}
	return target
}

// A schemaResult is the result of applying a schema to a value.
type schemaResult struct {
	value      *instance
	violations []jsonschema.ErrorKind // violations of the schema's own keywords
	causes     []*schemaResult        // failed subschemas
	// evaluated records which children of the value have been evaluated. It is nil unless the
	// graph's tracksEvaluated flag is set.
	evaluated []bool
}

func (f *schemaResult) isValid() bool { return len(f.violations)+len(f.causes) == 0 }

// collectErrors collects the violations in f and its failed subschemas, and returns up to `limit`
// of them in a deterministic order.
func (f *schemaResult) collectErrors(limit int) (all []*jsonschema.ValidationError) {
	seen := map[*schemaResult]bool{}
	var walk func(*schemaResult)
	walk = func(f *schemaResult) {
		if seen[f] || len(all) >= limit {
			return
		}
		seen[f] = true
		for _, k := range f.violations {
			all = append(all, &jsonschema.ValidationError{InstanceLocation: f.value.path(), ErrorKind: k})
		}
		for _, cause := range f.causes {
			walk(cause)
		}
	}
	walk(f)
	return all
}

// validate applies the root schema to value. It returns nil if the step or depth limit is exceeded.
func (g *schemaGraph) validate(value any, steps int64, depth int) *schemaResult {
	x := &validation{graph: g, left: steps, depthLeft: depth}
	f := x.apply(g.root, &instance{value: value}, &dynamicScope{})
	if x.left < 0 {
		return nil
	}
	return f
}

// loopsOn reports whether a subschema applies itself to the same part of value again. It has no step limit.
func (g *schemaGraph) loopsOn(value any) bool {
	x := &validation{graph: g, left: math.MaxInt64, depthLeft: math.MaxInt}
	x.apply(g.root, &instance{value: value}, &dynamicScope{})
	return x.cycles > 0
}

// spendSteps deducts the steps for work that is about to be done, and reports whether the total is
// still within the limit.
func (val *validation) spendSteps(steps int64) bool {
	val.left = max(val.left-steps, -1)
	return val.left >= 0
}

// limitExceededResult is a placeholder that is returned in place of a real result once the step
// limit has been exceeded. It is never reported to the caller.
var limitExceededResult = &schemaResult{}

func (val *validation) apply(schema *jsonschema.Schema, v *instance, scope *dynamicScope) *schemaResult {
	if val.depthLeft == 0 {
		val.left = -1
	}
	if !val.spendSteps(1) {
		return limitExceededResult
	}
	a := schemaApplication{val.graph.nodes[schema], v, scope}
	if r := a.schema.resource; r != nil {
		a.scope = scope.enter(r)
	}
	if a.schema.uses == 1 { // no need to memoize a schema that has only one parent
		return val.evaluate(a)
	}
	if f, known := val.memo[a]; f != nil {
		return f
	} else if known {
		val.cycles++
		val.spendSteps(retainedResultSteps)
		return &schemaResult{value: v, violations: []jsonschema.ErrorKind{&kind.RefCycle{}}}
	}
	if val.memo == nil {
		val.memo = map[schemaApplication]*schemaResult{}
	}
	val.spendSteps(retainedResultSteps)
	val.memo[a] = nil
	cycles := val.cycles
	f := val.evaluate(a)
	// do not cache a result that depends on where a cycle was entered
	val.memo[a] = f
	if val.cycles != cycles {
		delete(val.memo, a)
	}
	return f
}

// A schemaEvaluation is the in-progress evaluation of one schema against one value.
type schemaEvaluation struct {
	*validation
	schemaApplication
	*schemaResult
}

func (val *validation) evaluate(a schemaApplication) *schemaResult {
	if !val.spendSteps(a.schema.estimateAssertionSteps(a.value)) {
		return limitExceededResult
	}
	val.depthLeft--
	defer func() { val.depthLeft++ }()
	t := schemaEvaluation{val, a, &schemaResult{value: a.value}}
	if !t.checkAssertions() {
		return t.schemaResult
	}
	children := a.value.expand()
	if val.graph.tracksEvaluated && val.spendSteps(int64(len(children))/8) {
		t.evaluated = make([]bool, len(children))
	}
	var unevaluated *jsonschema.Schema
	switch value := a.value.value.(type) {
	case map[string]any:
		t.checkMembers(value, children)
		unevaluated = a.schema.UnevaluatedProperties
	case []any:
		t.checkItems(children)
		unevaluated = a.schema.UnevaluatedItems
	case string:
		t.checkContent(value)
	}
	t.checkInPlaceKeywords()
	for i := 0; unevaluated != nil && i < len(t.evaluated); i++ {
		if !t.evaluated[i] {
			t.checkChild(unevaluated, children, i)
		}
	}
	return t.schemaResult
}

// checkAssertions checks the keywords that have no subschemas. It returns false if the value fails
// in a way that makes the remaining keywords irrelevant.
func (v schemaEvaluation) checkAssertions() bool {
	if v.schema.plain.accepts(v.schemaResult.value.value) {
		return true
	}
	err := v.schema.assertions.Validate(v.schemaResult.value.value)
	if err == nil {
		return true
	}
	var detail *jsonschema.ValidationError
	if !errors.As(err, &detail) {
		detail = &jsonschema.ValidationError{ErrorKind: &kind.Group{}}
	}
	for _, leaf := range appendLeafErrors(detail, nil) {
		v.addViolation(leaf.ErrorKind)
	}
	switch v.violations[0].(type) {
	case *kind.FalseSchema, *kind.Type, *kind.Const, *kind.Enum, *kind.Format:
		return false
	}
	return true
}

func (v schemaEvaluation) addViolation(k jsonschema.ErrorKind) {
	v.spendSteps(retainedResultSteps)
	v.violations = append(v.violations, k)
}

// requireValid marks the current schema as failed if the subschema result f is a failure.
func (v schemaEvaluation) requireValid(f *schemaResult) {
	if !f.isValid() {
		v.causes = append(v.causes, f)
	}
}

func (v schemaEvaluation) markEvaluated(i int) {
	if v.evaluated != nil {
		v.evaluated[i] = true
	}
}

func (v schemaEvaluation) checkChild(s *jsonschema.Schema, children []instance, i int) {
	v.requireValid(v.apply(s, &children[i], v.scope))
	v.markEvaluated(i)
}

// applyInPlace applies a subschema to the current value itself, rather than to one of its children.
// If the subschema matches, any children that it evaluated are also marked as evaluated by the
// current schema.
func (v schemaEvaluation) applyInPlace(s *jsonschema.Schema) *schemaResult {
	f := v.apply(s, v.schemaResult.value, v.scope)
	if f.isValid() && v.spendSteps(int64(len(f.evaluated))/32) {
		for i, evaluated := range f.evaluated {
			if evaluated {
				v.markEvaluated(i)
			}
		}
	}
	return f
}

func (v schemaEvaluation) checkMembers(object map[string]any, members []instance) {
	s := v.schema
	var unknown []string
	for i := range members {
		name := members[i].name
		if !v.spendSteps(1 + int64(len(name))/(8*bytesPerStep)) {
			return
		}
		property, matched := s.Properties[name]
		if matched {
			v.checkChild(property, members, i)
		}
		for _, p := range s.patterns {
			if v.spendSteps(1+int64(len(name))*p.size/regexpOpsPerStep) && p.pattern.MatchString(name) {
				matched = true
				v.checkChild(p.schema, members, i)
			}
		}
		if !matched {
			switch additional := s.AdditionalProperties.(type) {
			case *jsonschema.Schema:
				v.checkChild(additional, members, i)
			case bool:
				if v.markEvaluated(i); !additional {
					unknown = append(unknown, name)
				}
			}
		}
		if s.PropertyNames != nil {
			v.requireValid(v.apply(s.PropertyNames, v.schemaResult.value.newDerivedInstance(name), &dynamicScope{}))
		}
	}
	if unknown != nil {
		v.addViolation(&kind.AdditionalProperties{Properties: unknown})
	}
	for _, name := range s.dependents {
		if _, present := object[name]; present {
			v.requireValid(v.applyInPlace(s.DependentSchemas[name]))
		}
	}
}

func (v schemaEvaluation) checkItems(items []instance) {
	s := v.schema
	for i := 0; i < len(items) && v.left >= 0; i++ {
		if i < len(s.PrefixItems) {
			v.checkChild(s.PrefixItems[i], items, i)
		} else if s.Items2020 != nil {
			v.checkChild(s.Items2020, items, i)
		} else {
			break
		}
	}
	if s.Contains == nil {
		return
	}
	var failed []*schemaResult
	for i := 0; i < len(items) && v.left >= 0; i++ {
		if f := v.apply(s.Contains, &items[i], v.scope); f.isValid() {
			v.markEvaluated(i)
		} else {
			failed = append(failed, f)
		}
	}
	matched, least, tooFew := len(items)-len(failed), 1, jsonschema.ErrorKind(&kind.Contains{})
	if s.MinContains != nil {
		least, tooFew = *s.MinContains, &kind.MinContains{}
	}
	if matched < least {
		v.causes = append(v.causes, failed...)
		if failed == nil {
			v.addViolation(tooFew)
		}
	}
	if s.MaxContains != nil && matched > *s.MaxContains {
		v.addViolation(&kind.MaxContains{})
	}
}

// checkContent applies contentSchema. It skips content that cannot be decoded, because
// checkAssertions has already reported the decoding error.
func (v schemaEvaluation) checkContent(text string) {
	s := v.schema
	if s.ContentSchema == nil || s.ContentMediaType == nil || !v.spendSteps(int64(len(text))) {
		return
	}
	content := []byte(text)
	if s.ContentEncoding != nil {
		var err error
		if content, err = s.ContentEncoding.Decode(text); err != nil {
			return
		}
	}
	if value, err := s.ContentMediaType.UnmarshalJSON(content); err == nil {
		v.requireValid(v.apply(s.ContentSchema, v.schemaResult.value.newDerivedInstance(value), &dynamicScope{}))
	}
}

// checkInPlaceKeywords evaluates the keywords that apply subschemas to the current value itself,
// such as `$ref`, `not` and `oneOf`.
func (v schemaEvaluation) checkInPlaceKeywords() {
	s := v.schema
	if s.Ref != nil {
		v.requireValid(v.applyInPlace(s.Ref))
	}
	if s.DynamicRef != nil {
		v.requireValid(v.applyInPlace(v.scope.resolve(s.DynamicRef)))
	}
	if s.Not != nil && v.applyInPlace(s.Not).isValid() {
		v.addViolation(&kind.Not{})
	}
	for _, part := range s.AllOf {
		v.requireValid(v.applyInPlace(part))
	}
	enough := 1
	// try every alternative, since each match can mark children as evaluated
	if len(v.evaluated) > 0 {
		enough = len(s.AnyOf)
	}
	v.countMatches(s.AnyOf, enough)
	if v.countMatches(s.OneOf, 2) > 1 {
		v.addViolation(&kind.OneOf{})
	}
	if s.If != nil {
		branch := s.Else
		if v.applyInPlace(s.If).isValid() {
			branch = s.Then
		}
		if branch != nil {
			v.requireValid(v.applyInPlace(branch))
		}
	}
}

// countMatches applies the alternatives until `enough` of them match, and returns the number of
// matches. If none matches, the current schema fails.
func (v schemaEvaluation) countMatches(alternatives []*jsonschema.Schema, enough int) (matched int) {
	var failed []*schemaResult
	for _, s := range alternatives {
		if f := v.applyInPlace(s); !f.isValid() {
			failed = append(failed, f)
		} else {
			matched++
			if matched == enough {
				break
			}
		}
	}
	if matched == 0 {
		v.causes = append(v.causes, failed...)
	}
	return matched
}
