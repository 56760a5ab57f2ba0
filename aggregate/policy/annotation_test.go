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
