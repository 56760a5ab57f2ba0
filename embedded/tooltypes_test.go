package embedded

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/offline"
)

func TestRepeatedTypesHaveEveryField(t *testing.T) {
	fields := func(v any) (all []string) {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
			all = append(all, strings.ToLower(f.Name)+" "+string(f.Tag)) // Options does not export Private
		}
		return all
	}
	for _, pair := range [][2]any{
		{BootstrapOptions{}, offline.BootstrapOptions{}},
		{RecoverOptions{}, offline.RecoverOptions{}},
		{Existing{}, offline.Existing{}},
		{ConfirmedPlace{}, offline.ConfirmedPlace{}},
		{Restored{}, offline.Restored{}},
	} {
		if got, want := fields(pair[0]), fields(pair[1]); !slices.Equal(got, want) {
			t.Errorf("%T has the fields %q, want %q; add each to its conversion too", pair[0], got, want)
		}
	}
}
