// Package membertest makes a test cover every member of a request, including those that are added later.
package membertest

import (
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// Exemptions maps a reason to the members that a rule ignores for that reason.
type Exemptions map[string][]string

// Check runs a subtest for each member of [wire.PrepareRequest], by its JSON name. isNoticed must change only
// that member, and report whether the rule under test notices. It must do so unless the member is exempt, and
// must not otherwise, so that no exemption outlives its reason.
func Check(t *testing.T, exempt Exemptions, isNoticed func(t *testing.T, member string) bool) {
	t.Helper()
	reasons := map[string]string{}
	for reason, members := range exempt {
		for _, member := range members {
			reasons[member] = reason
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[wire.PrepareRequest]()) {
		if field.Anonymous {
			continue
		}
		member, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		t.Run(member, func(t *testing.T) {
			switch got, reason := isNoticed(t, member), reasons[member]; {
			case !got && reason == "":
				t.Errorf("a change of %q goes unnoticed; add it to the rule, or exempt it with a reason", member)
			case got && reason != "":
				t.Errorf("a change of %q is noticed, want it ignored because %s", member, reason)
			}
		})
		delete(reasons, member)
	}
	for member := range reasons {
		t.Errorf("the exempt member %q does not exist", member)
	}
}
