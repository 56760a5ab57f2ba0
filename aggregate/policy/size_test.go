package policy

import (
	"errors"
	"fmt"
	"testing"
)

func TestCheckFieldsRejectsOnlyExpensiveArrays(t *testing.T) {
	for name, c := range map[string]struct {
		item func(i int64) any
		want error
	}{
		"numbers":    {func(i int64) any { return i }, nil},
		"duplicates": {func(int64) any { return []any{int64(1), "a"} }, nil},
		"records":    {func(i int64) any { return map[string]any{"n": i, "tags": []any{fmt.Sprint("É", i)}} }, nil},
		"equal sums": {func(i int64) any { return []any{i, 20_000 - i} }, ErrTooComplex},
		"in records": {func(i int64) any { return map[string]any{"a": []any{i, 20_000 - i}} }, ErrTooComplex},
	} {
		items := make([]any, 5000)
		for i := range items {
			items[i] = c.item(int64(i))
		}
		if err := CheckFields(map[string]any{"order": map[string]any{"items": items}}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
