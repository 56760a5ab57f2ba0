package operation

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// When an exec adapter's program succeeds, the effect counts as accepted rather than completed,
// unless the contract sets `adapter.guarantees`. Exit status 0 is not enough, because a program
// that merely echoes its input also exits with 0. This applies to both proposed and registered
// contracts.
func TestExecSuccessMeansAcceptedByDefault(t *testing.T) {
	text := func(guarantees, means string) string {
		return "name: job\nversion: 1\ninput: {type: object}\nresource: job\nadapter:\n  kind: exec\n  argv: [/usr/bin/job]\n  sha256: " +
			strings.Repeat("0a", 32) + "\n" + guarantees + "outcomes:\n  - {when: response.status == 0, outcome: succeeded" + means + "}\n"
	}
	const why = "  guarantees: it exits with 0 once the user is in the directory\n"
	for _, c := range []struct {
		guarantees, means string
		want              events.Means
		refused           bool // whether Propose rejects the contract
	}{
		{"", "", events.MeansAccepted, false},
		{"", ", means: accepted", events.MeansAccepted, false},
		{"", ", means: completed", events.MeansAccepted, true},
		{why, "", events.MeansCompleted, false},
		{why, ", means: accepted", events.MeansAccepted, false},
		{why, ", means: completed", events.MeansCompleted, false},
	} {
		source := []byte(text(c.guarantees, c.means))
		k, err := Compile("job.yaml", source)
		if err != nil {
			t.Fatal(err)
		}
		for name, classify := range map[string]func(Response, Input) (Verdict, bool){"first": k.Classify, "again": k.ClassifyResubmit} {
			if v, ok := classify(Response{}, Input{}); !ok || v.Means != c.want {
				t.Errorf("%q %q, %s: %+v, want %s", c.guarantees, c.means, name, v, c.want)
			}
		}
		if _, err := CompileIn(1, "job.yaml", source); (err != nil) != (c.guarantees != "") {
			t.Errorf("%q in a log of format 1: %v", c.guarantees, err)
		}
		_, err = Propose("job.yaml", source)
		if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "adapter.guarantees") {
			t.Errorf("guarantees %q, means %q: error = %v, want an error about adapter.guarantees: %t", c.guarantees, c.means, err, c.refused)
		}
	}
}
