package rulesync

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const noteOperationYAML = `name: NAME
version: 1
input: {type: object, additionalProperties: false}
resource: notes
adapter: {kind: nats}
`

// A contract whose line endings were changed by an editor still matches the registered contract,
// even if the original line endings were part of a value.
func TestResavedContractKeepsDigest(t *testing.T) {
	text := strings.Replace(noteOperationYAML, "NAME", "note", 1) + "description: |\n  two\n  lines\n"
	quoted := strings.Replace(noteOperationYAML, "NAME", "note", 1) + "description: \"two\n  lines\"\n"
	saved := func(text string) map[string]string {
		return map[string]string{"on Linux": text, "on Windows": strings.ReplaceAll(text, "\n", "\r\n"), "without its last line end": strings.TrimSpace(text), "with blank lines": text + "\n\n"}
	}
	file := filepath.Join(t.TempDir(), "note.yaml")
	for _, text := range []string{text, quoted} {
		for first, registered := range saved(text) {
			known, err := operation.Compile(file, []byte(registered))
			if err != nil {
				t.Fatal(err)
			}
			for then, text := range saved(text) {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				c, err := loadContract(file, func(OperationVersion) events.Digest { return known.Digest })
				if err != nil || c.Digest != known.Digest {
					t.Errorf("saved %s, then %s: the digest changed: %v", first, then, err)
				}
			}
		}
	}
	if err := os.WriteFile(file, []byte(strings.Replace(text, "two", "three", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := loadContract(file, func(OperationVersion) events.Digest { return "another" }); err != nil || c.Digest == "another" {
		t.Errorf("a changed contract: %v, %v", c, err)
	}
}
