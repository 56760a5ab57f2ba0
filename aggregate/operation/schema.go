package operation

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/effectd/effectd/events"
)

// schemaDialect is the only JSON Schema version that contracts may use.
const schemaDialect = "https://json-schema.org/draft/2020-12/schema"

// A keywordKind classifies a schema keyword by the subschemas that its value contains.
type keywordKind uint8

const (
	noSubschema     keywordKind = iota // the value does not contain a schema
	singleSubschema                    // a schema
	subschemaList                      // a list of schemas
	subschemaMap                       // a mapping of names to schemas
)

// schemaKeywords lists the keywords of JSON Schema 2020-12. Although JSON Schema ignores unknown
// keywords, they are errors in a contract, because a misspelled keyword would otherwise silently
// disable a check (invariant O2).
var schemaKeywords = map[string]keywordKind{
	"$schema": noSubschema, "$id": noSubschema, "$ref": noSubschema, "$anchor": noSubschema, "$dynamicRef": noSubschema, "$dynamicAnchor": noSubschema,
	"$comment": noSubschema, "$defs": subschemaMap,
	"allOf": subschemaList, "anyOf": subschemaList, "oneOf": subschemaList, "not": singleSubschema, "if": singleSubschema, "then": singleSubschema,
	"else": singleSubschema, "dependentSchemas": subschemaMap, "prefixItems": subschemaList, "items": singleSubschema, "contains": singleSubschema,
	"properties": subschemaMap, "patternProperties": subschemaMap, "additionalProperties": singleSubschema, "propertyNames": singleSubschema,
	"unevaluatedItems": singleSubschema, "unevaluatedProperties": singleSubschema,
	"type": noSubschema, "enum": noSubschema, "const": noSubschema, "multipleOf": noSubschema, "maximum": noSubschema, "exclusiveMaximum": noSubschema,
	"minimum": noSubschema, "exclusiveMinimum": noSubschema, "maxLength": noSubschema, "minLength": noSubschema, "pattern": noSubschema, "maxItems": noSubschema,
	"minItems": noSubschema, "uniqueItems": noSubschema, "maxContains": noSubschema, "minContains": noSubschema, "maxProperties": noSubschema,
	"minProperties": noSubschema, "required": noSubschema, "dependentRequired": noSubschema,
	"title": noSubschema, "description": noSubschema, "default": noSubschema, "deprecated": noSubschema, "readOnly": noSubschema, "writeOnly": noSubschema,
	"examples": noSubschema, "format": noSubschema, "contentEncoding": noSubschema, "contentMediaType": noSubschema, "contentSchema": singleSubschema,
}

// compileInputSchema compiles the payload schema.
func (c *compiler) compileInputSchema(n *node) (*schemaGraph, events.Raw) {
	if n == nil {
		return nil, nil
	}
	if n.shape != objectNode {
		c.errorf(n, "must be a JSON Schema, got %s", n.shape)
		return nil, nil
	}
	before := len(c.faults)
	c.checkKeywords(n)
	if len(c.faults) > before {
		return nil, nil
	}
	raw := events.CanonicalOf(n.toJSONValue())
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(raw))
	if err == nil {
		var schema *schemaGraph
		if schema, err = compileSchema(doc, c.format >= 2, c.formatOverrides()...); err == nil {
			return schema, raw
		}
	}
	c.reportSchemaError(n, err)
	return nil, nil
}

// compileSchema compiles the JSON Schema in doc. If assertFormats is true, the compiled schema also
// validates string formats and encodings. Contracts enable this in log format 2 and later.
func compileSchema(doc any, assertFormats bool, formats ...*jsonschema.Format) (*schemaGraph, error) {
	const url = "urn:effectd:input"
	jc := jsonschema.NewCompiler()
	if assertFormats {
		jc.AssertFormat()
		jc.AssertContent()
		jc.RegisterFormat(&jsonschema.Format{Name: "email", Validate: validateEmail})
		jc.RegisterFormat(effectRefFormat)
		for _, f := range formats {
			jc.RegisterFormat(f)
		}
	}
	jc.DefaultDraft(jsonschema.Draft2020)
	jc.UseLoader(rejectingLoader{})
	if err := jc.AddResource(url, doc); err != nil {
		return nil, err
	}
	return newSchemaGraph(jc, url, doc)
}

// emailPattern matches a valid email address, as defined by the HTML standard. It replaces the
// schema library's own check, which accepts invalid addresses such as "@b".
var emailPattern = regexp.MustCompile("^[a-zA-Z0-9.!#$%&'*+/=?^_`{|}~-]+@" + domainLabelPattern + `(?:\.` + domainLabelPattern + ")*$")

const domainLabelPattern = "[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"

func validateEmail(v any) error {
	if s, ok := v.(string); ok && !emailPattern.MatchString(s) {
		return errors.New("not a valid e-mail address")
	}
	return nil
}

// rejectingLoader rejects external references, because a contract's schema must be self-contained.
type rejectingLoader struct{}

func (rejectingLoader) Load(string) (any, error) {
	return nil, errors.New("a $ref points outside the contract")
}

// checkKeywords walks a schema and reports an error for each keyword that JSON Schema would ignore
// and for each external reference.
func (c *compiler) checkKeywords(n *node) {
	if n.shape == booleanNode {
		return
	}
	if n.shape != objectNode {
		c.errorf(n, "must be a schema, got %s", n.shape)
		return
	}
	for _, f := range n.fields {
		kind, known := schemaKeywords[f.name]
		if !known {
			c.errorAt(f.line, f.column, joinKey(n.key, f.name), "unknown JSON Schema keyword")
			continue
		}
		c.checkKeyword(f, kind)
		c.contents = c.contents || supportedKeywordValues[f.name] != nil
	}
	if c.proposed {
		c.checkIneffectiveKeywords(n)
	}
}

func (c *compiler) checkKeyword(f field, kind keywordKind) {
	v := f.value
	switch kind {
	case singleSubschema:
		c.checkKeywords(v)
	case subschemaList:
		for _, item := range c.parseListItems(v, 1000) {
			c.checkKeywords(item)
		}
	case subschemaMap:
		for _, named := range c.parseMapFields(v, 1000) {
			c.checkKeywords(named.value)
			if f.name == "patternProperties" {
				c.checkPattern(named.value, named.name)
			}
		}
	default:
		switch {
		case f.name == "type":
			c.decimals = c.decimals || slices.Contains(v.stringValues(), "number")
		case f.name == "format" && v.text == effectRefFormatName && c.proposed:
			c.refs = append(c.refs, v)
		case f.name == "pattern" && v.shape == stringNode:
			c.checkPattern(v, v.text)
		case f.name == "$schema" && v.text != schemaDialect:
			c.errorf(v, "must be %s", schemaDialect)
		case (f.name == "$ref" || f.name == "$dynamicRef") && !strings.HasPrefix(v.text, "#"):
			c.errorf(v, "must refer to a location within this schema, such as #/$defs/name")
		}
	}
}

func (c *compiler) checkPattern(n *node, expr string) {
	if _, err := regexp.Compile(expr); err != nil {
		c.errorf(n, "invalid regular expression: %s", strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}
}

// reportSchemaError reports each metaschema violation at its position in the source.
func (c *compiler) reportSchemaError(n *node, err error) {
	var invalid *jsonschema.SchemaValidationError
	var detail *jsonschema.ValidationError
	if !errors.As(err, &invalid) || !errors.As(invalid.Err, &detail) {
		c.errorf(n, "invalid JSON Schema: %s", err)
		return
	}
	seen := map[*node]bool{}
	for _, leaf := range appendLeafErrors(detail, nil) {
		at := n.descend(leaf.InstanceLocation)
		if !seen[at] {
			c.errorf(at, "invalid JSON Schema: %s", describeViolation(leaf))
		}
		seen[at] = true
	}
}

// descend follows a JSON path from n and returns the node that it leads to. If the path does not
// exist, it returns the last node that it reached.
func (n *node) descend(path []string) *node {
	for _, step := range path {
		next := n.get(step)
		if i, err := strconv.Atoi(step); err == nil && n.shape == listNode && i >= 0 && i < len(n.items) {
			next = n.items[i]
		}
		if next == nil {
			return n
		}
		n = next
	}
	return n
}

// A Violation identifies a payload field that does not satisfy the schema, and explains why. It
// never includes the field's value (invariant O8).
type Violation struct {
	Field   string // JSON pointer prefixed with "payload", such as "payload/amount"
	Message string
}

func (v *Violation) Error() string { return fmt.Sprintf("%s: %s", v.Field, v.Message) }

// Validate checks a payload against the schema. The error is a *[Violation] or [ErrTooComplex].
func (c *Contract) Validate(p Payload) error {
	return c.validate(p, baseStepLimit+stepsPerByte*int64(len(p.raw)), maxSchemaNestingDepth)
}

// ValidateLogged is like [Contract.Validate], but without a complexity limit. Use it for a payload
// that is already in the log, because the effectd version that accepted the payload may have had a
// different limit.
func (c *Contract) ValidateLogged(p Payload) error {
	err := c.validate(p, math.MaxInt64, math.MaxInt)
	// JSON Schema defines no result for an endless loop, and versions before log format 3 took the library's.
	if err != nil && c.graph.loopsOn(p.value) && c.graph.root.Validate(p.value) == nil {
		return nil
	}
	return err
}

// maxViolations is the maximum number of violations that are considered when choosing which one to
// report.
const maxViolations = 256

func (c *Contract) validate(p Payload, steps int64, depth int) error {
	result := c.graph.validate(p.value, steps, depth)
	if result == nil {
		return ErrTooComplex
	}
	if result.isValid() {
		return nil
	}
	var found []Violation
	for _, leaf := range result.collectErrors(maxViolations) {
		found = append(found, c.newViolation(leaf))
	}
	first := slices.MinFunc(found, func(a, b Violation) int { return strings.Compare(a.Field+"\x00"+a.Message, b.Field+"\x00"+b.Message) })
	return &first
}

// newViolation converts a validation error to a [Violation]. If the payload is protected, the
// result includes only field names that appear in the schema. Any other names were chosen by the
// sender, so they could be just as sensitive as the values.
func (c *Contract) newViolation(e *jsonschema.ValidationError) Violation {
	path, message := e.InstanceLocation, describeViolation(e)
	if c.Payload == PayloadProtected {
		if _, ok := e.ErrorKind.(*kind.AdditionalProperties); ok {
			message = "contains fields that the input schema does not allow"
		}
		if i := slices.IndexFunc(path, func(step string) bool { return !strings.Contains(string(c.Input), strconv.Quote(step)) }); i >= 0 {
			path = path[:i]
		}
	}
	return Violation{Field: formatJSONPointer(path), Message: message}
}

func appendLeafErrors(e *jsonschema.ValidationError, out []*jsonschema.ValidationError) []*jsonschema.ValidationError {
	if len(e.Causes) == 0 {
		return append(out, e)
	}
	for _, cause := range e.Causes {
		out = appendLeafErrors(cause, out)
	}
	return out
}

// maxPointerLen is the maximum length of a field path in an error. The limit is needed because the
// sender chooses the field names, and can make them arbitrarily long.
const maxPointerLen = 256

func formatJSONPointer(path []string) string {
	out := "payload"
	for _, step := range path {
		out += "/" + pointerEscaper.Replace(step[:min(len(step), maxPointerLen)])
		if len(out) > maxPointerLen {
			break
		}
	}
	if len(out) > maxPointerLen {
		out = strings.ToValidUTF8(out[:maxPointerLen], "") + "…"
	}
	return out
}
