package operation

import (
	"fmt"
	"strings"
	"testing"
)

// postContract returns the source of a contract that sends a POST request. The lines in `adapter`
// are added to the adapter section, starting at line 9, and the text in `more` is appended at the
// top level.
func postContract(adapter, more string) string {
	text := strings.Replace(minimalContract(""), "http://localhost/ping", "https://api.example/ping", 1)
	for line := range strings.Lines(adapter) {
		text += "  " + strings.TrimSuffix(line, "\n") + "\n"
	}
	return text + more
}

func mustPropose(t testing.TB, text string) *Contract {
	t.Helper()
	c, err := Propose("x.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newInputWithPayload returns an input in which each secret has the value "value-of-NAME".
func newInputWithPayload(t testing.TB, payload string) Input {
	return Input{Payload: mustPayload(t, payload), EffectID: "01E", IdempotencyKey: "ek_1",
		Secret: func(name string) (string, bool) { return "value-of-" + name, true }}
}

// assertCompileError checks that compiling text produces exactly one error. The error is formatted
// as "LINE KEY: MESSAGE", and the result must start with `want`.
func assertCompileError(t *testing.T, text, want string) {
	t.Helper()
	f := requireSingleCompileError(t, text)
	if got := fmt.Sprintf("%d %s: %s", f.Line, f.Key, f.Message); !strings.HasPrefix(got, want) {
		t.Errorf("got  %s\nwant %s…", got, want)
	}
}
