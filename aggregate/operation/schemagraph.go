package operation

import (
	"maps"
	"net/url"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// A subschema is a node of a compiled schema, prepared for use by a [validation]. The work is split
// in two. The schema library checks simple keywords such as `type`, and the validation evaluates
// the keywords that contain other schemas, such as `allOf`.
type subschema struct {
	*jsonschema.Schema
	assertions *jsonschema.Schema // a copy of Schema without the keywords that apply subschemas
	plain      plainAssertions
	uses       int               // number of keywords that refer to this schema
	steps      int64             // fixed cost of applying this schema, whatever the value
	patternLen int64             // size of the compiled `pattern` regular expression
	patterns   []patternProperty // sorted by regular expression
	dependents []string          // keys of dependentSchemas, sorted
	resource   *schemaResource   // enclosing schema resource; nil if it has no $dynamicAnchor
}

type patternProperty struct {
	pattern jsonschema.Regexp
	size    int64
	schema  *jsonschema.Schema
}

// A schemaResource is a JSON Schema resource, which is either the root schema or a subschema that
// has its own `$id`.
type schemaResource struct {
	location string
	anchors  map[string]*jsonschema.Schema // keyed by $dynamicAnchor name
}

// A schemaGraph contains every subschema that is reachable from the root schema. It is immutable.
type schemaGraph struct {
	root      *jsonschema.Schema
	nodes     map[*jsonschema.Schema]*subschema
	resources []*schemaResource // outer resources come before the ones nested in them
	// tracksEvaluated is true if any schema in the graph uses the `unevaluatedProperties` or
	// `unevaluatedItems` keyword.
	tracksEvaluated bool
}

// newSchemaGraph compiles doc and returns the graph of its subschemas. The caller must already have
// registered doc with jc under the given location.
func newSchemaGraph(jc *jsonschema.Compiler, location string, doc any) (*schemaGraph, error) {
	root, err := jc.Compile(location)
	if err != nil {
		return nil, err
	}
	g := &schemaGraph{root: root, nodes: map[*jsonschema.Schema]*subschema{}}
	g.findResources(jc, location+"#", doc, nil)
	g.add(root)
	for _, r := range g.resources {
		for _, s := range r.anchors {
			// Any `$dynamicRef` could resolve to this schema, so add it twice to count it as
			// shared.
			g.add(s)
			g.add(s)
		}
	}
	return g, nil
}

var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

// findResources records the schema resources and dynamic anchors in doc, because the schema library
// does not expose them. It skips any subschema that fails to compile. This is safe because the root
// has already compiled, so such a subschema cannot be reachable from it.
func (g *schemaGraph) findResources(jc *jsonschema.Compiler, location string, doc any, in *schemaResource) {
	members, _ := doc.(map[string]any)
	if _, hasID := members["$id"]; hasID || in == nil {
		in = &schemaResource{anchors: map[string]*jsonschema.Schema{}}
		if s, err := jc.Compile(location); err == nil {
			in.location = s.Location
			g.resources = append(g.resources, in)
		}
	}
	if name, ok := members["$dynamicAnchor"].(string); ok {
		if s, err := jc.Compile(location); err == nil {
			in.anchors[name] = s
		}
	}
	for name, member := range members {
		switch below := location + "/" + name; schemaKeywords[name] {
		case singleSubschema:
			g.findResources(jc, below, member, in)
		case subschemaList:
			items, _ := member.([]any)
			for i, item := range items {
				g.findResources(jc, below+"/"+strconv.Itoa(i), item, in)
			}
		case subschemaMap:
			named, _ := member.(map[string]any)
			for key, item := range named {
				g.findResources(jc, below+"/"+url.PathEscape(pointerEscaper.Replace(key)), item, in)
			}
		case noSubschema:
		}
	}
}

// add records one use of s. On the first use, it also adds s and its subschemas to the graph.
func (g *schemaGraph) add(s *jsonschema.Schema) {
	if s == nil {
		return
	}
	if known := g.nodes[s]; known != nil {
		known.uses++
		return
	}
	n := &subschema{Schema: s, assertions: stripSubschemas(s), plain: newPlainAssertions(s), uses: 1, steps: countFixedSteps(s),
		dependents: slices.Sorted(maps.Keys(s.DependentSchemas))}
	g.nodes[s] = n
	g.tracksEvaluated = g.tracksEvaluated || s.UnevaluatedProperties != nil || s.UnevaluatedItems != nil
	for _, r := range g.resources {
		if strings.HasPrefix(s.Location+"/", r.location+"/") {
			n.resource = r
		}
	}
	if n.resource != nil && len(n.resource.anchors) == 0 {
		n.resource = nil
	}
	if s.Pattern != nil {
		n.patternLen = maxActiveInstructions(s.Pattern.String())
	}
	for pattern, schema := range s.PatternProperties {
		n.patterns = append(n.patterns, patternProperty{pattern, maxActiveInstructions(pattern.String()), schema})
	}
	slices.SortFunc(n.patterns, func(a, b patternProperty) int { return strings.Compare(a.pattern.String(), b.pattern.String()) })

	additional, _ := s.AdditionalProperties.(*jsonschema.Schema)
	applied := slices.Concat(s.AllOf, s.AnyOf, s.OneOf, s.PrefixItems,
		slices.Collect(maps.Values(s.Properties)), slices.Collect(maps.Values(s.PatternProperties)),
		slices.Collect(maps.Values(s.DependentSchemas)),
		[]*jsonschema.Schema{s.Ref, s.Not, s.If, s.Then, s.Else, s.PropertyNames, additional, s.UnevaluatedProperties,
			s.Contains, s.Items2020, s.UnevaluatedItems, s.ContentSchema})
	if s.DynamicRef != nil {
		applied = append(applied, s.DynamicRef.Ref)
	}
	for _, other := range applied {
		g.add(other)
	}
}

// stripSubschemas returns a copy of s without the keywords that apply subschemas.
func stripSubschemas(s *jsonschema.Schema) *jsonschema.Schema {
	a := *s
	a.Ref, a.DynamicRef, a.Not, a.If, a.Then, a.Else = nil, nil, nil, nil, nil, nil
	a.AllOf, a.AnyOf, a.OneOf = nil, nil, nil
	a.Properties, a.PatternProperties, a.AdditionalProperties, a.PropertyNames = nil, nil, nil, nil
	a.DependentSchemas, a.UnevaluatedProperties = nil, nil
	a.PrefixItems, a.Items2020, a.Contains, a.UnevaluatedItems, a.ContentSchema = nil, nil, nil, nil, nil
	return &a
}

// maxActiveInstructions returns the maximum number of instructions that can be active at the same
// time while the given regular expression is being matched. This is an upper bound on the work
// needed for each byte of input.
func maxActiveInstructions(expression string) int64 {
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return maxRegexpSize // unreachable: the schema library has already compiled the expression
	}
	compiled, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return maxRegexpSize
	}
	size := int64(len(compiled.Inst))
	if parsed.Op == syntax.OpConcat && parsed.Sub[0].Op == syntax.OpBeginText {
		size = min(size, maxActiveInstructionsAnchored(parsed.Sub[1:]))
	}
	return size
}

// maxActiveInstructionsAnchored is like maxActiveInstructions, but takes the parts of a regular
// expression that follow a leading `^`. Anchoring allows a tighter bound. If a part can only start
// matching at one offset in the input, then even a repeated character class such as `[a-z]{1,255}`
// has just a few instructions active at a time, regardless of the repeat count.
func maxActiveInstructionsAnchored(parts []*syntax.Regexp) (size int64) {
	oneOffset := true
	for i, part := range parts {
		isRepeat := slices.Contains([]syntax.Op{syntax.OpRepeat, syntax.OpStar, syntax.OpPlus, syntax.OpQuest}, part.Op)
		switch {
		case oneOffset && (part.Op == syntax.OpLiteral || matchesSingleChar(part)):
			size += 4
		case oneOffset && isRepeat && matchesSingleChar(part.Sub[0]):
			size += 4
			oneOffset = part.Op == syntax.OpRepeat && part.Min == part.Max || i+1 < len(parts) && isDelimiter(parts[i+1], part.Sub[0])
		default:
			size += 2 * expandedSize(part)
			oneOffset = false
		}
	}
	return size
}

// matchesSingleChar reports whether re matches exactly one character.
func matchesSingleChar(re *syntax.Regexp) bool {
	return re.Op == syntax.OpCharClass || re.Op == syntax.OpAnyChar || re.Op == syntax.OpAnyCharNotNL ||
		re.Op == syntax.OpLiteral && len(re.Rune) == 1
}

// isDelimiter reports whether next is a literal whose first character is not in class.
func isDelimiter(next, class *syntax.Regexp) bool {
	if next.Op != syntax.OpLiteral || next.Flags&syntax.FoldCase != 0 || class.Op != syntax.OpCharClass {
		return false
	}
	for bounds := range slices.Chunk(class.Rune, 2) {
		if bounds[0] <= next.Rune[0] && next.Rune[0] <= bounds[1] {
			return false
		}
	}
	return true
}
