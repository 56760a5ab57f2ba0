package operation

import (
	"encoding/base64"
	"errors"
	"math"
	"strconv"
	"unicode/utf8"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/effectd/effectd/events"
)

// These variables list the result types allowed for each kind of expression. Dynamically typed
// results are checked during evaluation.
var (
	boolKinds   = []types.Kind{types.BoolKind}
	amountKinds = []types.Kind{types.IntKind, types.UintKind, types.DoubleKind}
	textKinds   = []types.Kind{types.StringKind, types.IntKind, types.UintKind, types.DoubleKind, types.BoolKind}
	auditKinds  = []types.Kind{types.StringKind, types.IntKind, types.UintKind, types.DoubleKind}
	jsonKinds   = []types.Kind{types.StringKind, types.IntKind, types.UintKind, types.DoubleKind, types.BoolKind,
		types.NullTypeKind, types.ListKind, types.MapKind, types.BytesKind}
)

var (
	errNotText = errors.New("the value is not a string, a number or a boolean")
	errNotJSON = errors.New("the value cannot be represented as JSON")
)

// toAmount converts v to an amount. It returns false unless v is a whole number between 0 and
// [events.MaxAmount], inclusive.
func toAmount(v ref.Val) (int64, bool) {
	switch v := v.(type) {
	case types.Int:
		return int64(v), v >= 0 && int64(v) <= events.MaxAmount
	case types.Uint:
		return int64(v), uint64(v) <= uint64(events.MaxAmount)
	case types.Double:
		f := float64(v)
		if !(f >= 0 && f <= float64(events.MaxAmount)) || f != math.Trunc(f) {
			return 0, false
		}
		return int64(f), true
	default:
		return 0, false
	}
}

// toTemplateText formats v for substitution into a template.
func toTemplateText(v ref.Val) (string, error) {
	switch v := v.(type) {
	case types.String:
		return string(v), nil
	case types.Int:
		return strconv.FormatInt(int64(v), 10), nil
	case types.Uint:
		return strconv.FormatUint(uint64(v), 10), nil
	case types.Bool:
		return strconv.FormatBool(bool(v)), nil
	case types.Double:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			return "", errNotText
		}
		return string(events.CanonicalOf(float64(v))), nil
	default:
		return "", errNotText
	}
}

// toCanonicalJSON encodes v as canonical JSON. Bytes are encoded as base64.
func toCanonicalJSON(v ref.Val) (events.Raw, error) {
	native, err := toNative(v)
	if err != nil {
		return nil, err
	}
	return events.CanonicalOf(native), nil
}

func toNative(v ref.Val) (any, error) {
	switch v := v.(type) {
	case types.Null:
		return nil, nil
	case types.Bool:
		return bool(v), nil
	case types.String:
		if !utf8.ValidString(string(v)) {
			return nil, errNotJSON
		}
		return string(v), nil
	case types.Bytes:
		return base64.StdEncoding.EncodeToString(v), nil
	case types.Int:
		if int64(v) > events.MaxAmount || int64(v) < -events.MaxAmount {
			return nil, errNotJSON
		}
		return int64(v), nil
	case types.Uint:
		if uint64(v) > uint64(events.MaxAmount) {
			return nil, errNotJSON
		}
		return int64(v), nil
	case types.Double:
		if f := float64(v); math.IsNaN(f) || math.Abs(f) > float64(events.MaxAmount) {
			return nil, errNotJSON
		}
		return float64(v), nil
	case traits.Lister:
		return toNativeList(v)
	case traits.Mapper:
		return toNativeMap(v)
	default:
		return nil, errNotJSON
	}
}

func toNativeList(l traits.Lister) (any, error) {
	out := []any{}
	for it := l.Iterator(); it.HasNext() == types.True; {
		item, err := toNative(it.Next())
		if err != nil {
			return nil, err
		}
		out = append(out, item)
	}
	return out, nil
}

func toNativeMap(m traits.Mapper) (any, error) {
	out := map[string]any{}
	for it := m.Iterator(); it.HasNext() == types.True; {
		key := it.Next()
		name, ok := key.(types.String)
		if !ok || !utf8.ValidString(string(name)) {
			return nil, errNotJSON
		}
		item, err := toNative(m.Get(key))
		if err != nil {
			return nil, err
		}
		out[string(name)] = item
	}
	return out, nil
}
