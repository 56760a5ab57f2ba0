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

// dialect is the one JSON Schema version that contracts use.
const dialect = "https://json-schema.org/draft/2020-12/schema"

// keyword says what stands below a schema keyword.
type keyword uint8

const (
	plain       keyword = iota // no schema
	schemaOne                  // a schema
	schemaList                 // a list of schemas
	schemaNamed                // a mapping of names to schemas
)

// keywords of JSON Schema 2020-12. JSON Schema ignores what it does not know; in
// a contract a misspelled keyword would be a check that is not made (O2).
var keywords = map[string]keyword{
	"$schema": plain, "$id": plain, "$ref": plain, "$anchor": plain, "$dynamicRef": plain, "$dynamicAnchor": plain,
	"$comment": plain, "$defs": schemaNamed,
	"allOf": schemaList, "anyOf": schemaList, "oneOf": schemaList, "not": schemaOne, "if": schemaOne, "then": schemaOne,
	"else": schemaOne, "dependentSchemas": schemaNamed, "prefixItems": schemaList, "items": schemaOne, "contains": schemaOne,
	"properties": schemaNamed, "patternProperties": schemaNamed, "additionalProperties": schemaOne, "propertyNames": schemaOne,
	"unevaluatedItems": schemaOne, "unevaluatedProperties": schemaOne,
	"type": plain, "enum": plain, "const": plain, "multipleOf": plain, "maximum": plain, "exclusiveMaximum": plain,
	"minimum": plain, "exclusiveMinimum": plain, "maxLength": plain, "minLength": plain, "pattern": plain, "maxItems": plain,
	"minItems": plain, "uniqueItems": plain, "maxContains": plain, "minContains": plain, "maxProperties": plain,
	"minProperties": plain, "required": plain, "dependentRequired": plain,
	"title": plain, "description": plain, "default": plain, "deprecated": plain, "readOnly": plain, "writeOnly": plain,
	"examples": plain, "format": plain, "contentEncoding": plain, "contentMediaType": plain, "contentSchema": schemaOne,
}

// input compiles the payload schema.
func (c *compiler) input(n *node) (*schemaGraph, events.Raw) {
	if n == nil {
		return nil, nil
	}
	if n.shape != object {
		c.fault(n, "want a JSON Schema, got %s", n.shape)
		return nil, nil
	}
	before := len(c.faults)
	c.keywords(n)
	if len(c.faults) > before {
		return nil, nil
	}
	raw := events.CanonicalOf(n.json())
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(raw))
	if err == nil {
		var schema *schemaGraph
		if schema, err = compileSchema(doc, c.format >= 2, c.textFormats()...); err == nil {
			return schema, raw
		}
	}
	c.schemaFault(n, err)
	return nil, nil
}

// compileSchema has formats and encodings of texts checked, as logs of the first format
// do not.
func compileSchema(doc any, texts bool, formats ...*jsonschema.Format) (*schemaGraph, error) {
	const url = "urn:effectd:input"
	jc := jsonschema.NewCompiler()
	if texts {
		jc.AssertFormat()
		jc.AssertContent()
		jc.RegisterFormat(&jsonschema.Format{Name: "email", Validate: address})
		jc.RegisterFormat(effectFormat)
		for _, f := range formats {
			jc.RegisterFormat(f)
		}
	}
	jc.DefaultDraft(jsonschema.Draft2020)
	jc.UseLoader(closed{})
	if err := jc.AddResource(url, doc); err != nil {
		return nil, err
	}
	return newSchemaGraph(jc, url, doc)
}

// email is what the HTML standard calls a valid e-mail address; the library takes "@b".
var email = regexp.MustCompile("^[a-zA-Z0-9.!#$%&'*+/=?^_`{|}~-]+@" + label + `(?:\.` + label + ")*$")

const label = "[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"

func address(v any) error {
	if s, ok := v.(string); ok && !email.MatchString(s) {
		return errors.New("no e-mail address")
	}
	return nil
}

// closed loads nothing: a schema is complete in its contract.
type closed struct{}

func (closed) Load(string) (any, error) { return nil, errors.New("a $ref leads out of the contract") }

// keywords walks a schema and reports what JSON Schema would ignore or fetch.
func (c *compiler) keywords(n *node) {
	if n.shape == boolean {
		return
	}
	if n.shape != object {
		c.fault(n, "want a schema, got %s", n.shape)
		return
	}
	for _, f := range n.fields {
		kind, known := keywords[f.name]
		if !known {
			c.faultAt(f.line, f.column, join(n.key, f.name), "unknown JSON Schema keyword")
			continue
		}
		c.keyword(f, kind)
	}
	if c.proposed {
		c.idle(n)
	}
}

func (c *compiler) keyword(f field, kind keyword) {
	v := f.value
	switch kind {
	case schemaOne:
		c.keywords(v)
	case schemaList:
		for _, item := range c.list(v, 1000) {
			c.keywords(item)
		}
	case schemaNamed:
		for _, named := range c.mapFields(v, 1000) {
			c.keywords(named.value)
			if f.name == "patternProperties" {
				c.pattern(named.value, named.name)
			}
		}
	default:
		switch {
		case f.name == "type":
			c.decimals = c.decimals || slices.Contains(v.words(), "number")
		case f.name == "format" && v.text == effectRef && c.proposed:
			c.refs = append(c.refs, v)
		case f.name == "pattern" && v.shape == text:
			c.pattern(v, v.text)
		case f.name == "$schema" && v.text != dialect:
			c.fault(v, "want %s", dialect)
		case (f.name == "$ref" || f.name == "$dynamicRef") && !strings.HasPrefix(v.text, "#"):
			c.fault(v, "want a reference into this schema, such as #/$defs/name")
		}
	}
}

func (c *compiler) pattern(n *node, expr string) {
	if _, err := regexp.Compile(expr); err != nil {
		c.fault(n, "bad regular expression: %s", strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}
}

// schemaFault reports what the metaschema says, each where it stands.
func (c *compiler) schemaFault(n *node, err error) {
	var invalid *jsonschema.SchemaValidationError
	var detail *jsonschema.ValidationError
	if !errors.As(err, &invalid) || !errors.As(invalid.Err, &detail) {
		c.fault(n, "bad JSON Schema: %s", err)
		return
	}
	seen := map[*node]bool{}
	for _, leaf := range leaves(detail, nil) {
		at := n.descend(leaf.InstanceLocation)
		if !seen[at] {
			c.fault(at, "bad JSON Schema: %s", complaint(leaf))
		}
		seen[at] = true
	}
}

// descend follows a JSON path as far as it goes.
func (n *node) descend(path []string) *node {
	for _, step := range path {
		next := n.get(step)
		if i, err := strconv.Atoi(step); err == nil && n.shape == list && i >= 0 && i < len(n.items) {
			next = n.items[i]
		}
		if next == nil {
			return n
		}
		n = next
	}
	return n
}

// Violation says which field of a payload the schema refuses, and why, without
// its value (O8).
type Violation struct {
	Field   string // JSON pointer below "payload", such as "payload/amount"
	Message string
}

func (v *Violation) Error() string { return fmt.Sprintf("%s: %s", v.Field, v.Message) }

// Validate checks a payload against the schema. The error is a *[Violation] or [ErrTooComplex].
func (c *Contract) Validate(p Payload) error {
	return c.validate(p, baseSteps+stepsPerByte*int64(len(p.raw)), maxApplied)
}

// ValidateLogged is [Contract.Validate] without a limit, for a payload that a ledger has accepted.
// The version that accepted it may have had another limit, or none.
func (c *Contract) ValidateLogged(p Payload) error {
	return c.validate(p, math.MaxInt64, math.MaxInt)
}

// maxViolations bounds the violations from which the reported one is chosen.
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
	for _, leaf := range result.errors(maxViolations) {
		found = append(found, c.violation(leaf))
	}
	first := slices.MinFunc(found, func(a, b Violation) int { return strings.Compare(a.Field+"\x00"+a.Message, b.Field+"\x00"+b.Message) })
	return &first
}

// violation names what is wrong. Of a protected payload it names only what stands in
// the schema: the names of other members are the sender's, and may say as much as values.
func (c *Contract) violation(e *jsonschema.ValidationError) Violation {
	path, message := e.InstanceLocation, complaint(e)
	if c.Payload == PayloadProtected {
		if _, ok := e.ErrorKind.(*kind.AdditionalProperties); ok {
			message = "has unknown members"
		}
		if i := slices.IndexFunc(path, func(step string) bool { return !strings.Contains(string(c.Input), strconv.Quote(step)) }); i >= 0 {
			path = path[:i]
		}
	}
	return Violation{Field: pointer(path), Message: message}
}

func leaves(e *jsonschema.ValidationError, out []*jsonschema.ValidationError) []*jsonschema.ValidationError {
	if len(e.Causes) == 0 {
		return append(out, e)
	}
	for _, cause := range e.Causes {
		out = leaves(cause, out)
	}
	return out
}

// maxPointer bounds a reported field: names of unknown members are the sender's.
const maxPointer = 256

func pointer(path []string) string {
	out := "payload"
	for _, step := range path {
		if out += "/" + pointerEscaper.Replace(step[:min(len(step), maxPointer)]); len(out) > maxPointer {
			break
		}
	}
	if len(out) > maxPointer {
		out = strings.ToValidUTF8(out[:maxPointer], "") + "…"
	}
	return out
}
