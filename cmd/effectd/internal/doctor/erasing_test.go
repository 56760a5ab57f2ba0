package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
)

func TestCostOfErasingIsStatedForProtectedPayloads(t *testing.T) {
	const protected = "name: own\nversion: 1\ninput: {type: object}\nresource: own\nadapter: {kind: caller}\npayload: protected\n"
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := embedded.Init(t.Context(), embedded.InitOptions{Data: dir}); err != nil {
		t.Fatal(err)
	}
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if got := describeErasing(t.Context(), h); got != nil {
		t.Errorf("diagnoses without protected payloads = %+v, want none", got)
	}
	for _, step := range []struct{ file, text, want string }{
		{"operations/own.yaml", protected, "which spans up to a day"},
		{"effectd.yaml", "payload_overwrite: true\n", "without payload_overwrite"},
	} {
		if err := os.WriteFile(filepath.Join(dir, step.file), []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got := describeErasing(t.Context(), h)
		if len(got) != 1 || got[0].Verdict != OK || !strings.Contains(got[0].Says, "8 MiB") || !strings.Contains(got[0].Says, step.want) {
			t.Errorf("diagnoses = %+v, want one that is ok, with 8 MiB and %q", got, step.want)
		}
	}
}
