package rulesync

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestDiffShowsEveryChange(t *testing.T) {
	var logged []string
	for i := range 300 {
		logged = append(logged, "line "+strconv.Itoa(i))
	}
	file := slices.Concat([]string{"first"}, logged[1:299], []string{"permit all", logged[299]})
	if got, want := formatDiff(logged, file), "- line 0\n+ first\n+ permit all"; got != want {
		t.Errorf("diff = %q, want %q", got, want)
	}
	long := formatDiff(nil, logged)
	if !strings.HasSuffix(long, "\n+ line 299") {
		t.Errorf("diff = %q, want all 300 lines", long)
	}
	if got, want := shortenDiff(long), "\n+ line 199\n… and 100 more changed lines"; !strings.HasSuffix(got, want) {
		t.Errorf("shortened diff = %q, want it to end with %q", got, want)
	}
}
