package home

import (
	"fmt"
	"strings"
	"testing"
)

// A document that is nested too deeply or would expand to a huge value is rejected before it is
// decoded. The error includes the position of the problem.
func TestParseRejectsExcessiveExpansion(t *testing.T) {
	laughs := "a0: &a0 [lol, lol, lol, lol, lol, lol, lol, lol, lol]\n"
	for i := 1; i < 30; i++ {
		laughs += fmt.Sprintf("a%d: &a%d [%s*a%d]\n", i, i, strings.Repeat(fmt.Sprintf("*a%d, ", i-1), 8), i-1)
	}
	for wantErr, text := range map[string]string{
		"x.yaml:1:101: the YAML is nested more than 100 levels deep":                              strings.Repeat("[", 50<<10),
		"x.yaml:1:254: the YAML is nested more than 100 levels deep":                              "a: [" + strings.Repeat("{b: [", 10<<10),
		"x.yaml:2:201: the YAML is nested more than 100 levels deep":                              "a:\n" + strings.Repeat("- ", 25<<10),
		"x.yaml:1:8: the YAML alias is recursive: it appears inside the anchor that it refers to": "a: &a [*a]",
		"aliases expand to more than 1048576 bytes":                                               laughs,
	} {
		var v any
		if err := ParseYAML("x.yaml", []byte(text), &v); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("got %.200v, want %s", err, wantErr)
		}
	}
}

// Ordinary aliases and reasonable nesting are accepted.
func TestParseAcceptsOrdinaryAliases(t *testing.T) {
	text := "base: &base {role: producer, payload: {amount: 5}}\nall:\n" + strings.Repeat("  - <<: *base\n    operation: charge\n", 1000) +
		"deep: " + strings.Repeat("[", 90) + strings.Repeat("]", 90) + "\n"
	for i := range 200 { // sibling lists with increasing indentation
		text += fmt.Sprintf("k%d:\n%s- x\n", i, strings.Repeat(" ", i+1))
	}
	var v map[string]any
	if err := ParseYAML("x.yaml", []byte(text), &v); err != nil {
		t.Fatal(err)
	}
	all, _ := v["all"].([]any)
	if last, _ := all[len(all)-1].(map[string]any); len(all) != 1000 || last["role"] != "producer" || last["operation"] != "charge" {
		t.Fatalf("%d, %+v", len(all), last)
	}
}
