package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVersionThatTakesOverAfterARetirementNeedsAFile(t *testing.T) {
	t.Parallel()
	for name, remedy := range map[string]func(*revertedLedger){
		"fetch":            func(l *revertedLedger) { l.do("policy", "fetch").want(l.t, 0) },
		"a higher version": func(l *revertedLedger) { l.write("refund.yaml", 4) },
		"a retirement": func(l *revertedLedger) {
			l.do("operation", "retire", "refund", "2", "--yes").want(l.t, 0).wantStdout(l.t, "no version")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newRevertedLedger(t, map[string]int{"refund.yaml": 2})
			l.write("refund.yaml", 3)
			l.do("policy", "apply").want(t, 0)
			retirement := l.do("operation", "retire", "refund", "3", "--yes").want(t, 0)
			l.do("policy", "apply").want(t, 1).wantStderr(t, "version 2", `set "version: 4"`, "policy fetch", "refund 2")
			l.do("policy", "check").want(t, 1)
			l.do("doctor").want(t, 1).wantStdout(t, "version 2")
			retirement.wantStdout(t, "refund v2 takes over").wantStderr(t, "policy fetch")
			remedy(l)
			l.do("policy", "apply").want(t, 0)
		})
	}
}

func TestRevertedRetirementIsNotApplied(t *testing.T) {
	t.Parallel()
	for name, remedy := range map[string]func(*revertedLedger){
		"a higher version": func(l *revertedLedger) { l.write("refund-3.yaml", 4) },
		"the retirement":   func(l *revertedLedger) { l.do("operation", "retire", "refund", "3", "--yes").want(l.t, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newRevertedLedger(t, map[string]int{"refund.yaml": 2, "refund-3.yaml": 3})
			l.do("operation", "retire", "refund", "3", "--yes").want(t, 0)
			l.do("policy", "apply").want(t, 0)
			if err := os.Remove(filepath.Join(l.dir, "retired.yaml")); err != nil {
				t.Fatal(err)
			}
			l.do("policy", "apply").want(t, 1).wantStderr(t, "refund-3.yaml", "version 2 stays in force")
			remedy(l)
			l.do("policy", "apply").want(t, 0)
		})
	}
}

func TestDoctorNamesARevertedFileOnce(t *testing.T) {
	t.Parallel()
	l := newRevertedLedger(t, map[string]int{"refund.yaml": 2})
	l.write("refund.yaml", 1)
	l.do("policy", "apply").want(t, 1)
	if out := l.do("doctor").want(t, 1).out; strings.Count(out, "is outdated") != 1 {
		t.Errorf("doctor printed %s\nwant the file once", out)
	}
}
