package policy

import (
	"strings"
	"testing"
)

func TestMisspelledAnnotationsAreReported(t *testing.T) {
	for name, meant := range map[string]string{
		"approval": "approvals", "Approvals": "approvals", "aprovals": "approvals", "approver": "approvers", "APPROVER": "approvers",
		"raeson": "reason", "show": "shows", "ID": "id",
		"approvals": "", "approvers": "", "reason": "", "shows": "", "id": "", "doc": "", "approved_by": "", "owner": "", "x": "",
	} {
		p, err := Parse([]byte("@"+name+`("2") forbid (principal, action, resource);`), nil)
		if err != nil {
			t.Fatal(err)
		}
		got := p.Misspellings()
		if meant == "" && len(got) > 0 || meant != "" && !strings.HasSuffix(got.Error(), "did you mean @"+meant+"?") {
			t.Errorf("@%s: got %v, want %q", name, got, meant)
		}
	}
}

// A released version accepts each of these annotations, so none of them is a fault.
func TestUnknownAnnotationIsAWarningOrAComment(t *testing.T) {
	for annotation, want := range map[string]string{
		`@required_approvals("2")`: "use @approvals", `@minApprovers("2")`: "use @approvals", `@quorum("2")`: "use @approvals", `@signatures("2")`: "use @approvals",
		`@approver_group("finance")`: "use @approvers", `@required_approvers("finance")`: "use @approvers",
		`@approved_by("finance")`: "reads only", `@approval_note("Ask Ann first")`: "reads only", `@four_eyes`: "reads only",
		`@doc("2 approvals")`: "", `@owner("finance")`: "", `@approvers("finance")`: "", `@reason("x")`: "",
	} {
		p, err := Parse([]byte(annotation+` forbid (principal, action, resource);`), nil)
		if err != nil {
			t.Fatal(err)
		}
		faults, warnings := p.Misspellings(), p.DoubtfulAnnotations()
		if len(faults) > 0 || (len(warnings) == 0) != (want == "") || !strings.Contains(warnings.Error(), want) {
			t.Errorf("%s: faults = %v, warnings = %v; want no fault and the warning %q", annotation, faults, warnings, want)
		}
	}
}
