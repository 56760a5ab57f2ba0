package schema

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "regenerate the declarations of the TypeScript client")

// The TypeScript client's declarations match the current wire types.
func TestTypeScriptDeclarationsAreCurrent(t *testing.T) {
	file := filepath.FromSlash("../client/typescript/wire.d.ts")
	if *update {
		if err := os.WriteFile(file, []byte(TypeScript()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(text), TypeScript()); diff != "" {
		t.Errorf("to regenerate: go test ./events/schema -run TypeScript -update\n(-client +current):\n%s", diff)
	}
}
