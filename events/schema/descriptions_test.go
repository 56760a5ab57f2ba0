package schema

import (
	"strings"
	"testing"
)

func TestEveryMemberOfAnEventIsDescribed(t *testing.T) {
	used := map[string]bool{}
	var check func(path string, s object, needsText bool)
	check = func(path string, s object, needsText bool) {
		text, _ := s["description"].(string)
		used[text] = true
		if needsText && !strings.HasSuffix(text, ".") {
			t.Errorf("%s has the description %q, want a sentence in descriptions.txt", path, text)
		}
		if strings.HasSuffix(path, "user_id") && !strings.Contains(text, "permanent ID") {
			t.Errorf("%s is described as %q, want a permanent ID that cannot be taken for the key in use", path, text)
		}
		properties, _ := s["properties"].(object)
		for name, inner := range properties {
			check(path+"."+name, inner.(object), true)
		}
		for _, keyword := range []string{"items", "additionalProperties"} {
			if inner, ok := s[keyword].(object); ok {
				check(path, inner, false)
			}
		}
	}
	for name, s := range schemaObjects() {
		if isEvent := strings.HasPrefix(name, "event."); isEvent || name == "entry" {
			check(name, s, isEvent)
		}
	}
	for m, text := range descriptions() {
		if !used[text] {
			t.Errorf("descriptions.txt describes %s of %s, want only members that exist", m.name, m.of)
		}
	}
}
