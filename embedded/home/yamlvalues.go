package home

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"github.com/effectd/effectd/aggregate/operation"
)

var (
	anyType         = reflect.TypeFor[any]()
	unmarshalerType = reflect.TypeFor[yaml.NodeUnmarshaler]()
)

// checkValues checks the values in a YAML document against type t. It returns a [yaml.Error] for
// the first value that is ambiguous, or that the YAML library would either coerce to another type
// or reject. It does not check for syntax errors or unknown keys, because the decoder reports
// those.
func checkValues(text []byte, t reflect.Type) error {
	file, _ := parser.ParseBytes(text, 0)
	if file == nil {
		return nil
	}
	for _, doc := range file.Docs {
		if err := checkValue(doc.Body, t, ""); err != nil {
			return err
		}
	}
	return nil
}

// checkValue checks that n, the value of the given key, is valid for type t.
func checkValue(n ast.Node, t reflect.Type, key string) error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch n := n.(type) {
	case *ast.AnchorNode:
		return checkValue(n.Value, t, key)
	case *ast.TagNode:
		return checkValue(n.Value, anyType, key)
	case *ast.MappingNode, *ast.SequenceNode, ast.ScalarNode:
		if _, isAlias := n.(*ast.AliasNode); isAlias {
			return nil // An alias's value is checked where its anchor is defined.
		}
	default:
		return nil
	}
	if t == reflect.TypeFor[NotifyConfig]() && n.Type() == ast.SequenceType {
		t = reflect.TypeFor[[]notifyFields]()
	}
	why := operation.Ambiguity(n.GetToken())
	if why == "" {
		why = describeTypeMismatch(n, t)
	}
	if why != "" {
		return newValueError(n, strings.TrimPrefix(key+": "+why, ": "))
	}
	switch n := n.(type) {
	case *ast.MappingNode:
		return checkMapping(n, t)
	case *ast.SequenceNode:
		item := anyType
		if t.Kind() == reflect.Slice {
			item = t.Elem()
		}
		for _, v := range n.Values {
			if err := checkValue(v, item, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkMapping(n *ast.MappingNode, t reflect.Type) error {
	for _, pair := range n.Values {
		key := pair.Key.GetToken().Value
		if why := operation.Ambiguity(pair.Key.GetToken()); why != "" {
			return newValueError(pair.Key, why)
		}
		field, omitsEmpty := lookupFieldType(t, key)
		if pair.Key.IsMergeKey() && pair.Value.Type() != ast.SequenceType {
			field = t
		}
		// effectd never writes an `omitempty` key without a value, so an empty value must come from
		// a person or a script that meant to set one. Reject it rather than treat the key as unset.
		// For example, an empty `expires_at` must not mean "never expires".
		text, isText := pair.Value.(*ast.StringNode)
		if omitsEmpty && (pair.Value.Type() == ast.NullType || isText && text.Value == "") {
			return newValueError(pair.Key, key+" is empty; set a value or remove the key")
		}
		if err := checkValue(pair.Value, field, key); err != nil {
			return err
		}
	}
	return nil
}

// lookupFieldType returns the Go type that the value of a YAML key is decoded into, given the type
// t of the enclosing struct or map. It returns `anyType` if t does not have a matching field.
func lookupFieldType(t reflect.Type, key string) (field reflect.Type, omitsEmpty bool) {
	if t.Kind() == reflect.Map {
		return t.Elem(), false
	}
	if t.Kind() != reflect.Struct {
		return anyType, false
	}
	for f := range t.Fields() {
		if name, options, _ := strings.Cut(f.Tag.Get("yaml"), ","); name == key {
			return f.Type, strings.Contains(options, "omitempty")
		}
	}
	return anyType, false
}

// describeTypeMismatch explains why the YAML node n is not a valid value of type t. It returns ""
// if the node is valid.
func describeTypeMismatch(n ast.Node, t reflect.Type) string {
	if n.Type() == ast.NullType || reflect.PointerTo(t).Implements(unmarshalerType) {
		return ""
	}
	written := n.GetToken().Value
	_, isScalar := n.(ast.ScalarNode)
	isText := n.Type() == ast.StringType || n.Type() == ast.LiteralType
	switch kind := t.Kind(); {
	case (kind == reflect.Struct || kind == reflect.Map) && n.Type() != ast.MappingType:
		return "expected a mapping of keys to values"
	case kind == reflect.Slice && n.Type() != ast.SequenceType:
		return "expected a list"
	case kind == reflect.Bool && n.Type() != ast.BoolType:
		return "expected true or false"
	case (kind == reflect.Int || kind == reflect.Int64) && !(isScalar && integerPattern.MatchString(written)):
		return "expected an integer in plain digits, such as 20000"
	case kind == reflect.String && !isScalar:
		return "expected a string"
	case kind == reflect.String && !isText && scalarText(n) != written:
		return fmt.Sprintf("YAML interprets %s as %s; put the value in quotes", written, scalarText(n))
	}
	return ""
}
