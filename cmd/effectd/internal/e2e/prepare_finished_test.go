package e2e

import (
	"strings"
	"testing"
)

func TestPrepareSuggestsNoAdmissionInAFinishedRun(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	prepare := append([]string{"prepare"}, payArgs("s", "a")[1:]...)
	b.do(prepare...).want(t, 0).wantStderr(t, "effectd admit")
	b.do("run", "finish", "r", "application_failed").want(t, 0)
	if r := b.do(prepare...).wantStderr(t, "never be sent"); strings.Contains(r.err, "effectd admit") {
		t.Errorf("stderr = %q, want no admission suggested", r.err)
	}
}
