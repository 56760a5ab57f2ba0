package operation

import (
	"encoding/base64"
	"net/url"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// format3Library returns the CEL syntax extensions and functions that were added in log format 3.
// It pins the version of CEL's optional types library, so that upgrading CEL does not change the
// meaning of any contract (invariant O11).
func format3Library() []cel.EnvOption {
	unary := func(id string, from, to *cel.Type, f func(ref.Val) ref.Val) cel.FunctionOpt {
		return cel.Overload(id, []*cel.Type{from}, to, cel.UnaryBinding(f))
	}
	encode := func(v ref.Val) ref.Val {
		b, _ := toBytes(v)
		return types.String(base64.StdEncoding.EncodeToString(b))
	}
	return []cel.EnvOption{
		cel.OptionalTypes(cel.OptionalTypesVersion(2)),
		cel.Function("base64.encode",
			unary("base64_encode_bytes", cel.BytesType, cel.StringType, encode),
			unary("base64_encode_string", cel.StringType, cel.StringType, encode)),
		cel.Function("base64.decode", unary("base64_decode_string", cel.StringType, cel.BytesType, decodeBase64)),
		cel.Function("url.encode", unary("url_encode_string", cel.StringType, cel.StringType, func(v ref.Val) ref.Val {
			return types.String(strings.ReplaceAll(url.QueryEscape(string(v.(types.String))), "+", "%20"))
		})),
		cel.Function("xml.children", cel.Overload("xml_children", []*cel.Type{cel.DynType, cel.StringType},
			cel.ListType(cel.DynType), cel.BinaryBinding(xmlChildren))),
	}
}

// toBytes returns the contents of a CEL string or bytes value.
func toBytes(v ref.Val) ([]byte, bool) {
	switch v := v.(type) {
	case types.String:
		return []byte(v), true
	case types.Bytes:
		return append([]byte{}, v...), true
	default:
		return nil, false
	}
}

// decodeBase64 accepts the standard and the URL-safe alphabet, with or without padding.
func decodeBase64(v ref.Val) ref.Val {
	for _, e := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding} {
		if b, err := e.DecodeString(string(v.(types.String))); err == nil {
			return types.Bytes(b)
		}
	}
	return types.NewErr("invalid base64")
}

// xmlChildren returns the child elements that have the given name. The result is always a list,
// even if there is only one such child.
func xmlChildren(element, name ref.Val) ref.Val {
	var children []ref.Val
	switch element := element.(type) {
	case types.String: // an element without children
	case traits.Mapper:
		child, found := element.Find(name)
		if list, ok := child.(traits.Lister); ok {
			return list
		}
		if found {
			children = append(children, child)
		}
	default:
		return types.NewErr("the value is not an XML element")
	}
	return types.NewRefValList(orderedMapAdapter{}, children)
}

// wrapNullsInDyn replaces `null` with `dyn(null)` in expressions such as `c ? "text" : null` and
// `o.orValue(null)`, which CEL's type checker would otherwise reject. Contracts need these
// expressions, because null is used to omit a form field and to indicate the last page.
func wrapNullsInDyn(tree *ast.AST) {
	factory, id := ast.NewExprFactory(), ast.MaxID(tree)
	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind {
			return
		}
		args := e.AsCall().Args()
		switch e.AsCall().FunctionName() {
		case operators.Conditional:
			args = args[1:]
		case "orValue":
		default:
			return
		}
		for _, arg := range args {
			if arg.Kind() == ast.LiteralKind && arg.AsLiteral() == types.NullValue {
				id++
				arg.SetKindCase(factory.NewCall(arg.ID(), overloads.TypeConvertDyn, factory.NewLiteral(id, types.NullValue)))
			}
		}
	}))
}

// toPlainValue converts optionals and timestamps, which JSON cannot represent. An optional becomes
// its value or null, and a timestamp becomes an RFC 3339 string in UTC. Lists and maps are
// converted only if `deep` is true.
func toPlainValue(v ref.Val, deep bool) ref.Val {
	switch v := v.(type) {
	case *types.Optional:
		if !v.HasValue() {
			return types.NullValue
		}
		return toPlainValue(v.GetValue(), deep)
	case types.Timestamp:
		return types.String(v.UTC().Format(time.RFC3339Nano))
	case traits.Lister:
		if deep {
			var items []ref.Val
			for it := v.Iterator(); it.HasNext() == types.True; {
				items = append(items, toPlainValue(it.Next(), true))
			}
			return types.NewRefValList(orderedMapAdapter{}, items)
		}
	case traits.Mapper:
		if deep {
			members := map[ref.Val]ref.Val{}
			for it := v.Iterator(); it.HasNext() == types.True; {
				if key := it.Next(); key.Type() == types.StringType {
					members[key] = toPlainValue(v.Get(key), true)
				} else {
					return v // a map with a non-string key cannot be encoded as JSON anyway
				}
			}
			return types.NewRefValMap(orderedMapAdapter{}, members)
		}
	}
	return v
}

// plainType returns the CEL type of the value that [toPlainValue] produces from a value of type t.
func plainType(t *types.Type) *types.Type {
	switch {
	case t.Kind() == types.TimestampKind:
		return types.StringType
	case t.Kind() == types.OpaqueKind && t.TypeName() == types.OptionalType.TypeName() && len(t.Parameters()) == 1:
		return plainType(t.Parameters()[0])
	default:
		return t
	}
}
