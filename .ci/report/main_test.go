package main

import (
	"slices"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	events := strings.ReplaceAll(`
{"Action":"output",P,"Test":"TestPasses","Output":"quiet\n"}
{"Action":"pass",P,"Test":"TestPasses"}
{"Action":"output",P,"Test":"TestSoak","Output":"x_test.go:1: `+soakSkipMessage+`\n"}
{"Action":"skip",P,"Test":"TestSoak"}
{"Action":"skip",P,"Test":"TestAllowed"}
{"Action":"output",P,"Test":"TestDisk","Output":"cannot mount\n"}
{"Action":"skip",P,"Test":"TestDisk"}
{"Action":"output",P,"Test":"TestFails","Output":"wrong\n"}
{"Action":"fail",P,"Test":"TestFails"}
{"Action":"output",P,"Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail",P}
`, ",P", `,"Package":"`+module+`p"`)
	var out strings.Builder
	problems, err := report(&out, strings.NewReader(events), parseAllowedSkips("# p TestDisk\np TestAllowed  a reason\n"))
	want := []string{"test was skipped but is not in the list of allowed skips: p TestDisk", "failed: p TestFails", "failed: p "}
	if err != nil || !slices.Equal(problems, want) || out.String() != "skipped\tp TestAllowed\ncannot mount\nwrong\npanic: test timed out\n" {
		t.Errorf("%q, %v\n%s", problems, err, out.String())
	}
}
