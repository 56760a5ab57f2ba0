package policy

import (
	"errors"

	"github.com/cedar-policy/cedar-go/types"
)

// maxComparisons limits the work that is spent on converting a payload's arrays to Cedar sets.
// Cedar hashes a set by summing its items, so the inner arrays of [[1,9],[2,8],…] all collide, and
// converting such an array takes quadratic time.
const maxComparisons = 500_000

// ErrTooComplex is returned if a payload's exposed fields are so complex that every policy decision
// about the payload would be slow.
var ErrTooComplex = errors.New("the payload's exposed fields are too complex for the policy to evaluate; send fewer array items")

// CheckFields returns [ErrTooComplex] if converting a payload's exposed arrays to Cedar sets
// requires more than a fixed number of comparisons. The result depends only on the fields.
func CheckFields(fields map[string]any) error {
	if !hasArray(fields) {
		return nil
	}
	m := &comparisonMeter{left: maxComparisons}
	if m.convertAndCount(fields); m.differs && m.left >= 0 {
		m = &comparisonMeter{converter: converter{folded: true}, left: maxComparisons}
		m.convertAndCount(fields)
	}
	if m.left < 0 {
		return ErrTooComplex
	}
	return nil
}

func hasArray(v any) bool {
	members, _ := v.(map[string]any)
	for _, member := range members {
		if hasArray(member) {
			return true
		}
	}
	_, isArray := v.([]any)
	return isArray
}

// A comparisonMeter is a [converter] that also counts the comparisons that are needed to build
// Cedar sets.
type comparisonMeter struct {
	converter
	left int
}

// convertAndCount converts v to a Cedar value, and also returns the number of values that v
// contains. The Cedar value is nil if v cannot be converted.
func (m *comparisonMeter) convertAndCount(v any) (types.Value, int) {
	size := 1
	switch v := v.(type) {
	case []any:
		var items, counted []types.Value
		for _, item := range v {
			if value, n := m.convertAndCount(item); value != nil {
				items, counted = append(items, value), append(counted, meteredValue{value, 1 + n/4, m})
				size += n
			}
		}
		if types.NewSet(counted...); m.left < 0 {
			return nil, size
		}
		return types.NewSet(items...), size
	case map[string]any:
		members := make(types.RecordMap, len(v))
		for name, member := range v {
			if value, n := m.convertAndCount(member); value != nil {
				members[types.String(name)] = value
				size += n
			}
		}
		return types.NewRecord(members), size
	}
	if value, ok := m.converter.convertValue(v); ok {
		return value, size
	}
	return nil, size
}

// A meteredValue wraps a Cedar value in order to count how often it is compared. It has the same
// hash as the wrapped value.
type meteredValue struct {
	types.Value
	cost  int
	meter *comparisonMeter
}

// Equal implements [types.Value]. Once the comparison limit is exceeded, it always returns true, so
// that the set stops searching for a matching item.
func (v meteredValue) Equal(other types.Value) bool {
	v.meter.left -= v.cost
	if v.meter.left < 0 {
		return true
	}
	o, ok := other.(meteredValue)
	return ok && v.Value.Equal(o.Value)
}
