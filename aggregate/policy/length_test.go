package policy

import (
	"strings"
	"testing"
)

// The size limit for a single policy is enforced even if the policy contains semicolons inside
// strings or comments.
func TestSizeLimitAppliesToEachPolicy(t *testing.T) {
	const short = "permit (principal, action, resource);\n"
	for _, part := range []string{"(", `(";" == `, `("\";" == `, "( // ;\n", "( /* ; */"} {
		_, err := Parse([]byte(short+"permit (principal, action, resource) when { "+strings.Repeat(part, 60_000)), nil)
		if err == nil || !strings.Contains(err.Error(), "2") || !strings.Contains(err.Error(), "split it") {
			t.Errorf("%q: %v", part, err)
		}
	}
	mustParse(t, strings.Repeat("// a comment\n", 10_000)+short)
}
