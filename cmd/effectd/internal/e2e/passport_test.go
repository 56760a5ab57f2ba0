package e2e

import (
	"net/http"
	"path/filepath"
	"testing"
)

func TestExportCoversEveryAttemptOfStep(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	first, second := b.pay("s", "a", http.StatusTooManyRequests), b.pay("s", "a", http.StatusCreated, "--retry")
	b.do("export", "--effect", first).want(t, 0).wantStderr(t, "later attempt, "+second, "effectd export --run-id r --step s --out DIR")
	if r := b.do("export", "--effect", second).want(t, 0); r.err != "" {
		t.Errorf("the latest attempt's export notes %q, want nothing", r.err)
	}
	dir := filepath.Join(t.TempDir(), "passports")
	b.do("export", "--run-id", "r", "--step", "s", "--out", dir).want(t, 0)
	for name, id := range map[string]string{"001-": first, "002-": second} {
		b.do("verify", "--passport", filepath.Join(dir, name+id+".json")).want(t, 0).wantStdout(t, id, "covers one attempt")
	}
	b.do("export", "--run-id", "r", "--step", "s").want(t, 2).wantStderr(t, "--out")
	b.do("export", "--step", "s", "--out", dir).want(t, 2)
	b.do("export", "--run-id", "r", "--step", "none", "--out", dir).want(t, 1)
}
