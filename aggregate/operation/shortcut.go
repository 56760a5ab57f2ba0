package operation

import (
	"math"
	"math/big"
	"regexp"
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// This file evaluates the most common expressions and schemas without their libraries. A shortcut only
// ever succeeds, with the library's result. Every other case, and so every error, is left to the library.

// A fieldSelection is an expression such as `payload.amount` or `response.json.id`.
type fieldSelection struct{ variable, field string }

var fieldSelectionPattern = regexp.MustCompile(`^(payload|response\.json)\.(\w+)$`)

// maxSelectedBytes is the size of a document that is far below every limit of an evaluation.
const maxSelectedBytes = 4096

func parseFieldSelection(source string) fieldSelection {
	if m := fieldSelectionPattern.FindStringSubmatch(source); m != nil {
		return fieldSelection{m[1], m[2]}
	}
	return fieldSelection{}
}

// read returns the field if it is a string or an integer in a small document, and otherwise nil.
func (f fieldSelection) read(s *scope) ref.Val {
	size := len(s.Payload.raw)
	if s.response != nil {
		size += len(s.response.Body)
	}
	if f.field == "" || size > maxSelectedBytes {
		return nil
	}
	document, _ := s.ResolveName(f.variable)
	object, _ := document.(map[string]any)
	switch value := object[f.field].(type) {
	case string:
		return types.String(value)
	case int64:
		return types.Int(value)
	}
	return nil
}

// plainAssertions describes values that certainly pass the assertions of a schema.
type plainAssertions struct {
	anyString bool
	integers  bool // those from least to most
	objects   bool // those with the required members

	least, most int64
	required    []string
}

func newPlainAssertions(s *jsonschema.Schema) plainAssertions {
	if s.Types == nil || s.Bool != nil || s.Const != nil || s.Enum != nil || s.Format != nil || s.RecursiveRef != nil || len(s.Extensions) > 0 {
		return plainAssertions{}
	}
	allows := func(name string) bool { return slices.Contains(s.Types.ToStrings(), name) }
	least, isLeastExact := integerBound(s.Minimum, math.MinInt64)
	most, isMostExact := integerBound(s.Maximum, math.MaxInt64)
	return plainAssertions{
		anyString: allows("string") && s.MinLength == nil && s.MaxLength == nil && s.Pattern == nil && s.ContentEncoding == nil && s.ContentMediaType == nil,
		integers:  allows("integer") && isLeastExact && isMostExact && s.ExclusiveMinimum == nil && s.ExclusiveMaximum == nil && s.MultipleOf == nil,
		objects:   allows("object") && s.MinProperties == nil && s.MaxProperties == nil && s.Dependencies == nil && s.DependentRequired == nil,
		least:     least, most: most, required: s.Required,
	}
}

func integerBound(bound *big.Rat, absent int64) (_ int64, isExact bool) {
	if bound == nil {
		return absent, true
	}
	return bound.Num().Int64(), bound.IsInt() && bound.Num().IsInt64()
}

func (a *plainAssertions) accepts(value any) bool {
	switch value := value.(type) {
	case string:
		return a.anyString
	case int64:
		return a.integers && value >= a.least && value <= a.most
	case map[string]any:
		return a.objects && !slices.ContainsFunc(a.required, func(name string) bool { return value[name] == nil })
	}
	return false
}
