package operation

import (
	"strings"
	"testing"
)

func noteContractSource(version, text string) []byte {
	return []byte("name: note\nversion: " + version + "\ninput: {type: object, properties: {n: " + text + "}}\n" +
		"resource: note\nadapter: {kind: file, root: /notes, path: note, mode: 0640}\n")
}

// Propose rejects a new contract that contains an ambiguous YAML value. Compile still accepts the
// same contract, because it may already have been registered.
func TestProposeRejectsAmbiguousValues(t *testing.T) {
	for _, c := range []struct{ version, schema, want string }{
		{"1", "{type: number, minimum: 0.5, maximum: 1.125, enum: [0, 1], description: 'a\tb'}", ""},
		{"010", "{type: integer}", "note.yaml:2:10: version: 010 is ambiguous in YAML"},
		{"1", "{type: integer, minimum: 0100}", "0100 is ambiguous in YAML"},
		{"1", "{type: integer, minimum: -0100}", "-0100 is ambiguous in YAML"},
		{"1", "{type: integer, enum: [1,000]}", "000 is ambiguous in YAML"},
		{"1", "{type: number, maximum: 20.000}", "write either 20000 or 20"},
		{"1", "{type: string, description: a\tb}", "drops tabs"},
	} {
		text := noteContractSource(c.version, c.schema)
		if _, err := Propose("note.yaml", text); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", text, err, c.want)
		}
		if _, err := CompileIn(2, "note.yaml", text); err != nil {
			t.Errorf("%s as a registered contract: %v", text, err)
		}
	}
}

func TestProposeAllowsTabsThatYAMLPreserves(t *testing.T) {
	text := string(noteContractSource("1\t# first\tversion", "{type: string}")) + "description: |\n  a\tb\n  \tc\n"
	if _, err := Propose("note.yaml", []byte(text)); err != nil {
		t.Error(err)
	}
}
