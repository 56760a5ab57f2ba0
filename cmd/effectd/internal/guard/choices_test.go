package guard

import (
	"fmt"
	"strings"
	"testing"
)

func TestAskOverridesOtherChoices(t *testing.T) {
	for ask, want := range map[string]struct{ isAllowed, isRead bool }{
		"get": {}, "files/get": {}, "*/get": {}, "files/*": {false, true}, "other/get": {true, true}, "gte": {true, true},
	} {
		var warning string
		g := &guard{Config: Config{Name: "files", Choices: Choices{Allow: []string{"*"}, ReadOnly: []string{"g*"}, Ask: []string{ask}}}}
		g.Warn = func(format string, args ...any) { warning = fmt.Sprintf(format, args...) }
		g.Tools, g.catalog = &fakeToolRecord{}, newCatalog()
		g.catalog.add(listing{tools: map[string]tool{"get": {isRead: true}}, hasFirst: true, hasLast: true})
		if g.isAllowed("get") != want.isAllowed || g.isRead("get") != want.isRead {
			t.Errorf("--ask %s: allowed, read = %t, %t, want %+v", ask, g.isAllowed("get"), g.isRead("get"), want)
		}
		if g.recordTools(); strings.Contains(warning, ask) != want.isAllowed {
			t.Errorf("--ask %s: warning = %q, want one only if it matches no tool", ask, warning)
		}
	}
}
