package operation

import (
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// orderedMapAdapter converts decoded JSON values to CEL values, and ensures that maps are iterated
// in key order. This is necessary because Go iterates over maps in random order, whereas an
// expression must always produce the same result (invariant O7).
type orderedMapAdapter struct{}

func (a orderedMapAdapter) NativeToValue(value any) ref.Val {
	switch v := value.(type) {
	case map[string]any:
		return orderedMap{types.NewStringInterfaceMap(a, v)}
	case map[string]string:
		return orderedMap{types.NewStringStringMap(a, v)}
	case []any:
		return types.NewDynamicList(a, v)
	default:
		return types.DefaultTypeAdapter.NativeToValue(value)
	}
}

// An orderedMap is a CEL map that iterates in key order. It hides the underlying map's Fold method,
// which iterates in random order.
type orderedMap struct{ traits.Mapper }

func (o orderedMap) Iterator() traits.Iterator {
	keys := make([]ref.Val, 0, o.Size().(types.Int))
	for it := o.Mapper.Iterator(); it.HasNext() == types.True; {
		keys = append(keys, it.Next())
	}
	slices.SortFunc(keys, compareKeys)
	return types.NewRefValList(orderedMapAdapter{}, keys).Iterator()
}

// FindStringKey looks up a field by name, using the underlying map's fast path if it has one.
func (o orderedMap) FindStringKey(name string) (any, bool) {
	if m, ok := o.Mapper.(interface{ FindStringKey(string) (any, bool) }); ok {
		return m.FindStringKey(name)
	}
	v, ok := o.Find(types.String(name))
	return v, ok
}

func compareKeys(a, b ref.Val) int {
	if c, ok := a.(traits.Comparer); ok && a.Type() == b.Type() {
		if n, ok := c.Compare(b).(types.Int); ok {
			return int(n)
		}
	}
	switch ta, tb := a.Type().TypeName(), b.Type().TypeName(); {
	case ta < tb:
		return -1
	case ta > tb:
		return 1
	default:
		return 0
	}
}

// orderMapLiterals wraps each map literal in an expression so that the resulting map is iterated in
// key order.
func orderMapLiterals(i interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	if c, ok := i.(interpreter.InterpretableConstructor); ok && c.Type() == types.MapType {
		return orderedMapLiteral{c}, nil
	}
	return i, nil
}

type orderedMapLiteral struct {
	interpreter.InterpretableConstructor
}

func (l orderedMapLiteral) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	out := l.InterpretableConstructor.Exec(frame)
	if m, ok := out.(traits.Mapper); ok {
		return orderedMap{m}
	}
	return out
}

func (l orderedMapLiteral) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, l.Exec)
}
