package main

import (
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

func TestConfigurationPageListsEveryKey(t *testing.T) {
	t.Parallel()
	var documented []string
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\|").FindAllStringSubmatch(readDocPage(t, "configuration.md"), -1) {
		documented = append(documented, m[1])
	}
	keys := yamlKeyPaths(reflect.TypeFor[home.Config](), "")
	slices.Sort(documented)
	slices.Sort(keys)
	if diff := cmp.Diff(keys, documented); diff != "" {
		t.Errorf("keys (-code +page):\n%s", diff)
	}
}

// yamlKeyPaths returns the dotted paths of the YAML keys of a struct type.
func yamlKeyPaths(typ reflect.Type, prefix string) (paths []string) {
	for _, field := range reflect.VisibleFields(typ) {
		switch key := field.Tag.Get("yaml"); {
		case key == "":
		case field.Type.Kind() == reflect.Struct:
			paths = append(paths, yamlKeyPaths(field.Type, prefix+key+".")...)
		default:
			paths = append(paths, prefix+key)
		}
	}
	return paths
}

func TestPolicyPageExamplesAreValid(t *testing.T) {
	t.Parallel()
	examples := extractCodeBlocks(readDocPage(t, "policy.md"), "cedar")
	if len(examples) == 0 {
		t.Fatal("the page has no examples")
	}
	operations := []policy.Operation{{Name: "charge", Units: []events.Unit{"usd_cents"}}}
	for _, example := range examples {
		if _, err := policy.Parse([]byte(example), operations); err != nil {
			t.Errorf("%v:\n%s", err, example)
		}
	}
}
