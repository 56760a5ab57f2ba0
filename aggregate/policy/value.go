package policy

import (
	"math"
	"strconv"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/effectd/effectd/events"
)

// Cedar does not have null or floating-point values, so the conversions in this file omit null
// fields. A fractional number becomes a Cedar decimal if it has at most four decimal places, and a
// string otherwise.

// toCedarValue converts a JSON value to a Cedar value. It returns false for null and for non-JSON
// values.
func toCedarValue(v any) (types.Value, bool) {
	switch v := v.(type) {
	case bool:
		return types.Boolean(v), true
	case string:
		return types.String(v), true
	case int64:
		return types.Long(v), true
	case float64:
		return toCedarNumber(v)
	case []any:
		items := make([]types.Value, 0, len(v))
		for _, item := range v {
			if value, ok := toCedarValue(item); ok {
				items = append(items, value)
			}
		}
		return types.NewSet(items...), true
	case map[string]any:
		return toCedarRecord(v), true
	default:
		return nil, false
	}
}

func toCedarRecord(m map[string]any) types.Record {
	out := make(types.RecordMap, len(m))
	for name, v := range m {
		if value, ok := toCedarValue(v); ok {
			out[types.String(name)] = value
		}
	}
	return types.NewRecord(out)
}

func toCedarNumber(f float64) (types.Value, bool) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return nil, false
	}
	if f == math.Trunc(f) && math.Abs(f) <= float64(events.MaxAmount) {
		return types.Long(f), true
	}
	if d, err := types.ParseDecimal(formatDecimal(f)); err == nil {
		return d, true
	}
	return types.String(events.CanonicalOf(f)), true
}

// formatDecimal returns the shortest representation of f without an exponent. The result is a valid
// Cedar decimal if it has one to four decimal places.
func formatDecimal(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
