package policy

import (
	"strings"
	"testing"
)

func TestMisspelledAnnotationsAreReported(t *testing.T) {
	for name, meant := range map[string]string{
		"approval": "approvals", "Approvals": "approvals", "aprovals": "approvals", "approver": "approvers", "APPROVER": "approvers",
		"raeson": "reason", "show": "shows", "ID": "id",
		"required_approvals": "approvals", "minApprovers": "approvals", "quorum": "approvals", "signatures": "approvals",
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

func TestUnknownAnnotationIsAnErrorAWarningOrAComment(t *testing.T) {
	for annotation, want := range map[string][2]int{
		`@approver_group("finance")`: {1, 0}, `@required_approvers("finance")`: {1, 0},
		`@approved_by("finance")`: {0, 1}, `@approval_note("Ask Ann first")`: {0, 1}, `@four_eyes`: {0, 1},
		`@doc("2 approvals")`: {0, 0}, `@owner("finance")`: {0, 0}, `@approvers("finance")`: {0, 0}, `@reason("x")`: {0, 0},
	} {
		p, err := Parse([]byte(annotation+` forbid (principal, action, resource);`), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]int{len(p.Misspellings()), len(p.DoubtfulAnnotations())}; got != want {
			t.Errorf("%s: errors and warnings = %v, want %v", annotation, got, want)
		}
	}
}
