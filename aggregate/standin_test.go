package aggregate_test

import (
	"regexp"
	"testing"

	"github.com/effectd/effectd/aggregate"
)

// The compiler keeps a rule from taking a cohort for an effect, unless the rule uses the API for reports.
func TestOnlyReportsObtainStandIns(t *testing.T) {
	call := regexp.MustCompile(`\b(standIn|withBound|EachCohort|BacklogGroups|EachOpenConcernByCohort)\(`)
	for name, text := range readSources(t) {
		if m := call.FindStringSubmatch(text); m != nil && name != "standin.go" && name != "cohortconcern.go" {
			t.Errorf("%s obtains a stand-in from %s, want it to use eachCohort or eachGroup", name, m[1])
		}
	}
}

// checkStandIns checks that the rules which reports and the scheduler apply to a stand-in have the same results
// for each of its effects.
func checkStandIns(t *testing.T, s *aggregate.State) {
	t.Helper()
	judge := func(e *aggregate.Effect) map[string]any {
		return map[string]any{"BacklogGroupOf": s.BacklogGroupOf(e), "PauseOf": s.PauseOf(e), "IsHeld": s.IsHeld(e), "Owned": s.Owned(e),
			"IsHeldInOlderVersion": s.IsHeldInOlderVersion(e), "RouteMovedAt": s.RouteMovedAt(e), "OutdatedConcern": s.OutdatedConcern(e, 0) != nil}
	}
	s.EachCohort(func(c aggregate.Cohort) bool {
		got := judge(c.Effect)
		for e := range s.Members(c) {
			for rule, want := range judge(e) {
				if got[rule] != want {
					t.Fatalf("%s of the stand-in = %#v, want %#v as for effect %s", rule, got[rule], want, e.ID)
				}
			}
		}
		return true
	})
}
